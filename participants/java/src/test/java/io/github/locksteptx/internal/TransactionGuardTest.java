package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.jdbc.core.JdbcTemplate;

@Timeout(300)
class TransactionGuardTest {
    private static int hold(Endpoint endpoint, String account) throws Exception {
        return endpoint.send("POST", "/debit/try", Map.of("gid", account, "branch_id", "01", "op", "try", "trans_type", "tcc"), Map.of(),
                ("{\"account\":\"" + account + "\",\"amount\":30}").getBytes(StandardCharsets.UTF_8)).statusCode();
    }

    @ParameterizedTest
    @EnumSource(Server.class)
    void callsSurviveADeadHostAndWaitForTheStandby(Server server) throws Exception {
        try (Endpoint endpoint = new Endpoint(server, Endpoint.newSchema(), "lockstep.participant.timeout=3s")) {
            if (server == Server.POSTGRES) {
                waitsForTheStandby(endpoint);
            }
            freesTheLocksOfASilentCall(endpoint);
        }
    }

    @Test
    void callsOverrideAnAsynchronousCommit() throws Exception {
        try (Endpoint endpoint = new Endpoint(Server.POSTGRES, Endpoint.newSchema(),
                "spring.datasource.hikari.connection-init-sql=SET synchronous_commit TO off")) {
            JdbcTemplate db = endpoint.bean(JdbcTemplate.class);
            AtomicReference<String> setting = new AtomicReference<>();
            endpoint.accounts().open("ann");
            endpoint.accounts().afterNextChange("ann", branch -> setting.set(db.queryForObject("SHOW synchronous_commit", String.class)));
            assertThat(hold(endpoint, "ann")).isEqualTo(200);
            assertThat(setting).hasValue("on");
            assertThat(db.queryForObject("SHOW synchronous_commit", String.class)).as("the application's own setting").isEqualTo("off");
        }
    }

    /** The first call stays silent inside its transaction, as on a host that has died. */
    private static void freesTheLocksOfASilentCall(Endpoint endpoint) throws Exception {
        endpoint.accounts().open("silent");
        CountDownLatch inside = new CountDownLatch(1);
        CountDownLatch proceed = new CountDownLatch(1);
        endpoint.accounts().afterNextChange("silent", branch -> {
            inside.countDown();
            proceed.await();
        });
        FutureTask<Integer> silent = new FutureTask<>(() -> hold(endpoint, "silent"));
        new Thread(silent).start();
        inside.await();
        try {
            await().atMost(Duration.ofSeconds(30)).until(() -> hold(endpoint, "silent") == 200);
        } finally {
            proceed.countDown();
        }
        assertThat(silent.get()).isEqualTo(500);
        assertThat(endpoint.accounts().funds("silent")).containsExactly(70L, 30L);
    }

    /** A trigger gives the warning of a cancelled wait. PostgreSQL waits for a transaction that has locked a row, which sets the row's xmax. */
    private static void waitsForTheStandby(Endpoint endpoint) throws Exception {
        JdbcTemplate db = endpoint.bean(JdbcTemplate.class);
        String schema = endpoint.schema();
        endpoint.accounts().open("warned");
        db.execute("CREATE FUNCTION " + schema + ".warn() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE WARNING ''cancelled''; RETURN NULL; END'");
        db.execute("CREATE CONSTRAINT TRIGGER warn AFTER UPDATE ON " + schema + ".account INITIALLY DEFERRED FOR EACH ROW WHEN (NEW.id = 'warned')"
                + " EXECUTE FUNCTION " + schema + ".warn()");
        assertThat(hold(endpoint, "warned")).isEqualTo(503);
        String lastLocker = "SELECT max(xmax::text::bigint) FROM " + schema + ".lockstep_fence";
        long before = db.queryForObject(lastLocker, Long.class);
        assertThat(hold(endpoint, "warned")).isEqualTo(200);
        assertThat(db.queryForObject(lastLocker, Long.class)).as("the repeat must write to the log").isGreaterThan(before);
        assertThat(endpoint.accounts().funds("warned")).containsExactly(70L, 30L);
    }
}
