package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import io.github.locksteptx.fixture.Bank;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.fixture.Wallet;
import io.github.locksteptx.test.BranchChecks;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** The test kit passes a correct branch, and finds faulty ones. */
class BranchChecksTest extends Applications {
    static class KeepsTheHold extends Wallet {
        @Override
        public void release(Payment payment) { }
    }

    static class Escapes extends Wallet {
        @Override
        public void spend(Payment payment) {
            CompletableFuture.runAsync(() -> super.spend(payment), work -> new Thread(work).start()).join();
        }
    }

    private static List<String> failures(Bank bank, DataSource source, String database, Class<?> wallet) {
        List<String> failures = new ArrayList<>();
        application(bank, source).withBean(wallet).withBean(RoutingTest.Select.class).run(context ->
                BranchChecks.of(context, "pay", () -> Wallet.of("eu", 1), () -> bank.funds(database)).refusing(Wallet.of("eu", 500)).tests()
                        .map(test -> catchThrowable(test.getExecutable()::execute)).filter(Objects::nonNull).forEach(e -> failures.add(e.toString())));
        return failures;
    }

    @ParameterizedTest
    @EnumSource
    void passesACorrectBranch(Server server) {
        assertThat(failures(bank(server), RoutingTest.router(bank(server)), "eu", TransactionsTest.OnMethod.class)).isEmpty();
    }

    @Test
    void findsFaults() {
        Bank bank = bank(Server.POSTGRES);
        assertThat(failures(bank, bank.source("home"), "home", KeepsTheHold.class)).anyMatch(text -> text.contains("did not undo"));
        assertThat(failures(bank, bank.source("home"), "home", Escapes.class)).singleElement().asString().contains("outside the barrier");
        assertThat(failures(bank, bank.source("home"), "eu", Wallet.class)).singleElement().asString().contains("must show the effect");
    }
}
