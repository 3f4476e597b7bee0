package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.locksteptx.fixture.Bank;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.fixture.Wallet;
import java.util.UUID;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.aop.Advisor;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.aop.AopAutoConfiguration;
import org.springframework.boot.autoconfigure.jackson.JacksonAutoConfiguration;
import org.springframework.boot.autoconfigure.jdbc.DataSourceTransactionManagerAutoConfiguration;
import org.springframework.boot.autoconfigure.jdbc.JdbcTemplateAutoConfiguration;
import org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;

/** The base of tests that start many small applications without a web server. They share one bank per server. */
@Timeout(300)
abstract class Applications {
    private static ExtensionContext.Store banks;

    @RegisterExtension
    static final BeforeAllCallback SHARE = context -> {
        banks = context.getRoot().getStore(ExtensionContext.Namespace.GLOBAL);
    };

    private record Shared(Bank bank) implements ExtensionContext.Store.CloseableResource {
        @Override
        public void close() {
            bank.close();
        }
    }

    static Bank bank(Server server) {
        return banks.getOrComputeIfAbsent(server, key -> new Shared(new Bank(server)), Shared.class).bank();
    }

    static WebApplicationContextRunner application(Bank bank) {
        return application(bank, bank.source("home"));
    }

    static WebApplicationContextRunner application(Bank bank, DataSource source) {
        bank.reset();
        return new WebApplicationContextRunner().withBean(DataSource.class, () -> source)
                .withPropertyValues("lockstep.participant.insecure=true", "lockstep.participant.timeout=2m", "lockstep.participant.schema=" + bank.schema())
                .withConfiguration(AutoConfigurations.of(ParticipantAutoConfiguration.class, AopAutoConfiguration.class, JacksonAutoConfiguration.class,
                        JdbcTemplateAutoConfiguration.class, DataSourceTransactionManagerAutoConfiguration.class, TransactionAutoConfiguration.class));
    }

    /** Advises the try. The transaction interceptor has the lowest precedence. */
    static Supplier<Advisor> aroundTry(MethodInterceptor advice) {
        NameMatchMethodPointcutAdvisor advisor = new NameMatchMethodPointcutAdvisor(advice);
        advisor.setMappedName("hold");
        advisor.setOrder(0);
        return () -> advisor;
    }

    static String gid() {
        return UUID.randomUUID().toString();
    }

    static LocalCalls.Result call(BeanFactory context, String gid, String op, Object payload) {
        return new LocalCalls(context, "pay").call(gid, op, payload, () -> { });
    }

    static LocalCalls.Result hold(BeanFactory context, long amount) {
        return call(context, gid(), "try", Wallet.of("eu", amount));
    }

    static void assertDone(LocalCalls.Result result) {
        assertThat(result).isEqualTo(new LocalCalls.Result(200, ""));
    }

    static void assertRefusesToStart(WebApplicationContextRunner application, String problem) {
        application.run(context -> assertThat(context).getFailure().hasMessageContaining(problem).hasMessageMatching("(?s).*\\.(hold|spend|release)\\b.*"));
    }

    static ParticipantFilter.Parts parts(BeanFactory context) {
        return context.getBean(ParticipantFilter.class).parts().orElseThrow();
    }
}
