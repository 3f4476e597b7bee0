package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.locksteptx.fixture.Bank;
import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.fixture.Wallet;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Transactional;

/** The check of the database, against a scripted coordinator. The Go package chaos/internal/javatest uses real ones. */
class StoreTest extends Applications {
    private final String schema = Endpoint.newSchema();
    private Server server = Server.POSTGRES;
    private BeanFactory context;
    /** What the coordinator knows. */
    private StoreClaim known = StoreClaim.parse("db 1");

    @Transactional(isolation = Isolation.SERIALIZABLE)
    static class Serializable extends Wallet { }

    @AfterEach
    void dropSchema() {
        server.dropSchema(schema);
    }

    private void run(WebApplicationContextRunner application, Runnable test) {
        application.withPropertyValues("lockstep.participant.schema=" + schema).run(started -> {
            context = started;
            test.run();
        });
    }

    /** Sends a request as a coordinator does, which repeats it after a challenge. */
    private <T> T send(Function<StoreClaim, T> request) {
        while (true) {
            Stores.Exchange exchange = parts(context).shards().stores().newExchange();
            exchange.hear(known);
            T result = request.apply(known);
            StoreClaim answer = StoreClaim.parse(exchange.answers().get(0));
            known = new StoreClaim(known.position().replace(known.position(), answer.position()), answer.challenges(), known.recovery());
            if (answer.challenges().isEmpty()) {
                return result;
            }
        }
    }

    private static byte[] json(Object value) {
        try {
            return Json.PROTOCOL.writeValueAsBytes(value);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Returns the cause of the database's problem, or "". */
    private String ask(String action, long generation) {
        byte[] body = json(Map.of("do", action, "token", "token" + generation, "identity", Map.of("id", "db", "generation", generation)));
        JsonNode report = send(claim -> Json.PROTOCOL.valueToTree(parts(context).regions().serve("POST", Stores.PATH, body, false, claim)));
        return report.at("/problem/cause").asText();
    }

    private int status(String gid, String op, String shard, long amount, StoreClaim claim) {
        Call.Fence fence = new Call.Fence(Slots.of(gid), claim == null ? 0 : 1);
        Call call = new Call("tcc", gid, "01", op, fence, fence, claim == null ? Map.of() : Map.of(StoreClaim.HEADER, claim.toString()));
        try {
            parts(context).participant().call("/pay/" + op, call, json(Wallet.of(shard, amount)));
            return 200;
        } catch (RuntimeException e) {
            return Reply.status(e);
        }
    }

    private int pay(String gid, String op, String shard, long amount) {
        return send(claim -> status(gid, op, shard, amount, claim));
    }

    /** Returns the action that restores the starter's tables and the wallet. */
    private Runnable backUp(JdbcTemplate db) {
        List<Runnable> steps = List.of("wallet", schema + ".barrier", schema + ".lockstep_open_try", schema + ".lockstep_store").stream().map(table -> {
            List<Map<String, Object>> rows = db.queryForList("SELECT * FROM " + table);
            return (Runnable) () -> {
                db.update("DELETE FROM " + table);
                rows.forEach(row -> db.update("INSERT INTO " + table + " VALUES (?" + ", ?".repeat(row.size() - 1) + ")", row.values().toArray()));
            };
        }).toList();
        return () -> steps.forEach(Runnable::run);
    }

    /** The other copy's commits may be older than this one's last, so a recovery must not take them for cleaned ones. */
    @Test
    void aCopyThatKeptServingIsNotIntactUntilItsLastCommit() {
        Bank bank = bank(server);
        run(application(bank, RoutingTest.router(bank)).withBean(Wallet.class).withBean(RoutingTest.Select.class), () -> {
            ask("bind", 1);
            assertThat(pay("g", "try", "eu", 1)).isEqualTo(200);
            known = new StoreClaim(known.position().merge(new StorePosition("db", 1, Map.of("of-the-other-copy", 1L))), List.of(), false);
            assertThat(ask("check", 1)).isEqualTo("behind");
            assertThat(bank.db("eu").queryForObject("SELECT detail FROM " + schema + ".lockstep_store WHERE name = 'identity'", String.class))
                    .contains("\"intact_ms\":1}");
        });
    }

    private void recovering(boolean on) {
        known = new StoreClaim(known.position(), List.of(), on);
    }

    @ParameterizedTest
    @CsvSource({"POSTGRES,false", "POSTGRES,true", "MYSQL,false", "MYSQL,true"})
    void aRestoredDatabaseTakesNoCallUntilItIsRecovered(Server on, boolean serializable) {
        server = on;
        Bank bank = bank(server);
        WebApplicationContextRunner application = serializable ? application(bank).withBean(Serializable.class) : application(bank).withBean(Wallet.class);
        run(application, () -> {
            assertThat(ask("bind", 1)).isEmpty();
            assertThat(pay("kept", "try", "", 10)).isEqualTo(200);
            Runnable restore = backUp(bank.db("home"));
            assertThat(List.of(pay("too much", "try", "", 91), pay("lost", "try", "", 80), pay("lost", "confirm", "", 80))).containsExactly(409, 200, 200);
            assertThat(known.position().lanes().values()).as("a refusal must not use up a lane").containsExactly(3L);
            restore.run();
            assertThat(status("client", "try", "", 80, null)).as("the process remembers its own commits").isEqualTo(503);
        });
        run(application, () -> {
            assertThat(status("client", "try", "", 80, null)).as("no coordinator has checked the database").isEqualTo(503);
            assertThat(List.of(pay("twice", "try", "", 80), pay("too much", "try", "", 500), pay("kept", "cancel", "", 10))).containsOnly(503);
            assertThat(ask("check", 1)).isEqualTo("behind");
        });
        known = StoreClaim.parse("db 1");
        run(application, () -> {
            assertThat(ask("check", 1)).as("the verdict is stored").isEqualTo("behind");
            assertThat(ask("begin", 2)).isEqualTo("recovering");
            assertThat(List.of(pay("twice", "try", "", 80), pay("lost", "confirm", "", 80), pay("kept", "cancel", "", 10))).containsExactly(503, 503, 200);
            recovering(true);
            assertThat(List.of(pay("lost", "try", "", 80), pay("lost", "confirm", "", 80))).containsOnly(200);
            assertThat(ask("finish", 2)).isEmpty();
            recovering(false);
            assertThat(pay("twice", "try", "", 80)).isEqualTo(409);
            assertThat(bank.funds("home")).isEqualTo("20/0");

            known = StoreClaim.parse("another 1");
            assertThat(List.of(ask("check", 1), pay("foreign", "try", "", 1))).isEqualTo(List.of("foreign", 503));
            byte[] begin = json(Map.of("do", "begin", "identity", Map.of("id", "another", "generation", 2)));
            send(claim -> parts(context).regions().serve("POST", Stores.PATH, begin, false, claim));
            assertThat(bank.db("home").queryForObject("SELECT detail FROM " + schema + ".lockstep_store WHERE name = 'identity'", String.class))
                    .contains("\"intact_ms\":1}");
            bank.db("home").update("DELETE FROM " + schema + ".lockstep_store");
            assertThat(List.of(ask("check", 1), pay("empty", "try", "", 1))).isEqualTo(List.of("empty", 503));
        });
    }

    @ParameterizedTest
    @CsvSource({"false,1", "false,500", "true,1"})
    void aLossDuringACallIsNeitherSuccessNorRefusal(boolean serializable, long amount) {
        Bank bank = bank(server);
        run(serializable ? application(bank).withBean(Serializable.class) : application(bank).withBean(Wallet.class), () -> {
            ask("bind", 1);
            ask("leave-token", 1);
            known = StoreClaim.parse("db 1 token1=1");
            context.getBean(Wallet.class).duringTry(() ->
                    CompletableFuture.runAsync(() -> bank.db("home").update("DELETE FROM " + schema + ".lockstep_store WHERE name = 'token1'")).join());
            assertThat(pay("g", "try", "", amount)).isEqualTo(503);
        });
    }

    private static WebApplicationContextRunner routed(Bank bank, DataSource eu, DataSource home) {
        return application(bank, new RoutingTest.Router(Map.of("eu", eu), home)).withBean(Wallet.class).withBean(RoutingTest.Select.class);
    }

    @Test
    void eachRoutingTargetIsCheckedByItself() {
        Bank bank = bank(server);
        run(application(bank).withBean(Wallet.class), () -> assertThat(List.of(ask("bind", 1), pay("a", "try", "", 1))).isEqualTo(List.of("", 200)));
        run(routed(bank, bank.source("eu"), bank.source("home")), () -> {
            assertThat(List.of(ask("check", 1), ask("check", 1))).as("a new target is no loss").containsOnly("");
            bank.db("eu").update("UPDATE " + schema + ".lockstep_store SET name = 'hidden' WHERE name = 'identity'");
            assertThat(ask("check", 1)).as("an emptied target is not new").isEqualTo("empty");
            bank.db("eu").update("UPDATE " + schema + ".lockstep_store SET name = 'identity' WHERE name = 'hidden'");

            Runnable restore = backUp(bank.db("eu"));
            assertThat(List.of(pay("b", "try", "eu", 5), pay("c", "try", "", 1))).containsOnly(200);
            restore.run();
            assertThat(List.of(pay("d", "try", "eu", 5), pay("e", "try", "", 1))).containsExactly(503, 200);
            assertThat(List.of(ask("check", 1), ask("begin", 2), ask("finish", 2))).containsExactly("behind", "recovering", "");
            assertThat(pay("d", "try", "eu", 5)).isEqualTo(200);
        });
        run(routed(bank, bank.source("home"), bank.source("eu")), () ->
                assertThat(List.of(pay("f", "try", "eu", 1), pay("g", "try", "", 1))).as("the targets are swapped").containsOnly(503));
        run(routed(bank, bank.source("eu"), bank.source("home")), () -> {
            assertThat(ask("leave-token", 2)).isEmpty();
            known = StoreClaim.parse(known + " token2=1");
            bank.db("eu").update("DELETE FROM " + schema + ".lockstep_store WHERE name = 'token2'");
            assertThat(List.of(pay("h", "try", "", 1), pay("i", "try", "eu", 1))).as("every target needs a token").containsExactly(200, 503);
        });
    }

    @ParameterizedTest
    @CsvSource({"POSTGRES", "MYSQL"})
    void aUserWhoMayNotCreateTheTableWorksUnchecked(Server on) {
        server = on;
        Bank bank = bank(server);
        JdbcTemplate admin = bank.db("home");
        run(application(bank).withBean(Wallet.class).withPropertyValues("lockstep.participant.check-database=false"), this::assertUnchecked);
        String user = schema.substring(0, 30);
        boolean postgres = server == Server.POSTGRES;
        admin.execute("CREATE USER " + user + (postgres ? " PASSWORD 'p'" : "@'127.0.0.1' IDENTIFIED BY 'p'"));
        String grantee = postgres ? user : user + "@'127.0.0.1'";
        try {
            admin.execute("GRANT SELECT, UPDATE ON wallet TO " + grantee);
            admin.execute(postgres ? "GRANT USAGE ON SCHEMA %1$s TO %2$s; GRANT ALL ON ALL SEQUENCES IN SCHEMA %1$s TO %2$s; ".formatted(schema, user)
                    + "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA " + schema + " TO " + user
                    : "GRANT SELECT, INSERT, UPDATE, DELETE ON " + schema + ".* TO " + grantee);
            String url = server.jdbcUrl().replaceFirst("/\\w+\\?.*", "/" + bank.schema() + "home");
            run(application(bank, new DriverManagerDataSource(url, user, "p")).withBean(Wallet.class), this::assertUnchecked);
        } finally {
            admin.execute((postgres ? "DROP OWNED BY " + user + "; " : "") + "DROP USER " + grantee);
        }
    }

    private void assertUnchecked() {
        assertDone(hold(context, 1));
        assertThatThrownBy(() -> parts(context).regions().serve("POST", Stores.PATH,
                json(Map.of("do", "bind", "identity", Map.of("id", "db", "generation", 1))), false, null))
                .isInstanceOfSatisfying(ProtocolException.class, e -> assertThat(e.status()).isEqualTo(501));
    }
}
