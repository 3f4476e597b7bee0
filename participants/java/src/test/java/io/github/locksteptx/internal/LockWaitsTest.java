package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import com.zaxxer.hikari.HikariDataSource;
import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

@Timeout(300)
class LockWaitsTest {
    private static final int CALLS = 100;

    private static int hold(Endpoint endpoint, String gid, String account, boolean named) throws Exception {
        Map<String, String> headers = named ? Map.of("Lockstep-Account-Slot", "" + Slots.of(account), "Lockstep-Account-Epoch", "1") : Map.of();
        return endpoint.send("POST", "/debit/try", Map.of("gid", gid, "branch_id", "01", "op", "try", "trans_type", "tcc"), headers,
                ("{\"account\":\"" + account + "\",\"amount\":1}").getBytes(StandardCharsets.UTF_8)).statusCode();
    }

    private static void timeOut(LockWaits waits, int slot, Runnable meanwhile) {
        Call.Fence own = new Call.Fence(slot, 1);
        assertThatThrownBy(() -> waits.run(new Call("tcc", "g" + slot, "01", "try", own, own, Map.of()), limit -> {
            limit.getAsLong();
            meanwhile.run();
            await().pollDelay(Duration.ofMillis(2)).until(() -> true);
            throw new IllegalStateException(new SQLException("lock wait timeout", "HY000", 1205));
        })).isInstanceOf(ProtocolException.class);
    }

    /** On MySQL, each of them keeps its connection for a second. */
    @Test
    void onlyTwoRepeatsOfCallsThatNameNoAccountWaitAtOnce() {
        LockWaits waits = new LockWaits(Duration.ofMillis(1));
        List.of(1, 2, 3).forEach(slot -> timeOut(waits, slot, () -> { }));
        List<String> ran = new ArrayList<>();
        timeOut(waits, 1, () -> timeOut(waits, 2, () -> {
            timeOut(waits, 3, () -> ran.add("a third repeat"));
            timeOut(waits, 4, () -> ran.add("a new call"));
        }));
        assertThat(ran).containsExactly("a new call");
    }

    /** With two connections, full waits for all calls would take 50 s. The pool gives up on a caller after 15 s, which is status 500. */
    @ParameterizedTest
    @EnumSource(Server.class)
    void callsForALockedAccountLeaveThePoolToTheOthers(Server server) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        try (Endpoint endpoint = new Endpoint(server, Endpoint.newSchema(), "lockstep.participant.lock-wait=1s",
                "spring.datasource.hikari.maximum-pool-size=2", "spring.datasource.hikari.connection-timeout=15000");
                Connection foreign = DriverManager.getConnection(server.jdbcUrl()); Statement lock = foreign.createStatement()) {
            List.of("stuck", "other").forEach(endpoint.accounts()::open);
            foreign.setAutoCommit(false);
            lock.execute("SELECT 1 FROM " + endpoint.schema() + ".account WHERE id = 'stuck' FOR UPDATE");
            List<Future<Integer>> waiting = IntStream.range(0, CALLS)
                    .mapToObj(i -> threads.submit(() -> hold(endpoint, "s" + i, "stuck", i % 2 == 0))).toList();
            await().atMost(Duration.ofMinutes(1)).pollInterval(Duration.ofMillis(10)).until(() -> waiting.stream().anyMatch(Future::isDone)
                    || endpoint.bean(HikariDataSource.class).getHikariPoolMXBean().getThreadsAwaitingConnection() >= CALLS / 2);

            assertThat(hold(endpoint, "o", "other", true)).isEqualTo(200);
            for (Future<Integer> call : waiting) {
                assertThat(call.get()).isEqualTo(503);
            }
            foreign.rollback();
            assertThat(hold(endpoint, "s0", "stuck", true)).isEqualTo(200);
            assertThat(endpoint.accounts().funds("stuck")).containsExactly(99L, 1L);
        } finally {
            threads.shutdownNow();
        }
    }
}
