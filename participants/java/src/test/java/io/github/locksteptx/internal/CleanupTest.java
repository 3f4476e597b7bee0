package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import com.sun.net.httpserver.HttpServer;
import io.github.locksteptx.fixture.Bank;
import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.fixture.Wallet;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.jdbc.core.JdbcTemplate;

/** Cleanup against scripted coordinators. */
class CleanupTest extends Applications {
    private static final Wallet.Payment ONE = Wallet.of("eu", 1);

    private static String timed(long millis, String tag) {
        return GidTime.prefix(millis) + "{" + tag + "}000000000";
    }

    @ParameterizedTest
    @EnumSource
    void deletesOnlyRowsThatNoCallCanNeed(Server server) throws IOException {
        Map<String, String> answers = new ConcurrentHashMap<>();
        HttpServer coordinators = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        coordinators.createContext("/", exchange -> {
            exchange.sendResponseHeaders("Bearer t".equals(exchange.getRequestHeaders().getFirst("Authorization")) ? 200 : 401, 0);
            exchange.getResponseBody().write(answers.getOrDefault(exchange.getRequestURI().getPath(), "<html>").getBytes(StandardCharsets.UTF_8));
            exchange.close();
        });
        coordinators.start();
        Bank bank = bank(server);
        String schema = Endpoint.newSchema();
        try {
            application(bank, RoutingTest.router(bank)).withBean(Wallet.class).withBean(RoutingTest.Select.class).withPropertyValues(
                    "lockstep.participant.cleanup.urls=%s/1,%<s/2,%<s/3".formatted("http://127.0.0.1:" + coordinators.getAddress().getPort()),
                    "lockstep.participant.cleanup.token=t", "lockstep.participant.schema=" + schema)
                    .run(context -> check(context, bank.db("eu"), schema + ".barrier", answers));
        } finally {
            coordinators.stop(0);
            server.dropSchema(schema);
        }
    }

    private static void check(BeanFactory context, JdbcTemplate db, String table, Map<String, String> answers) throws InterruptedException, IOException {
        CleanupJob job = parts(context).cleanup();
        await().atMost(Duration.ofMinutes(1)).until(() -> job.state().startsWith("failed"));
        long now = System.currentTimeMillis();
        String old = timed(4999, "a");
        String open = timed(10, "a");
        String unfinished = timed(5000, "a");
        String unreported = timed(10, "b");
        String young = timed(now - 1000, "c");
        for (String gid : List.of("{c}undated", "{c}old", "{a}half-posted", old, unfinished, unreported, young)) {
            List.of("try", "confirm").forEach(op -> assertDone(call(context, gid, op, ONE)));
        }
        List.of(open, "{c}open", "{c}just-ended").forEach(gid -> assertDone(call(context, gid, "try", ONE)));
        db.update("INSERT INTO " + table + " (gid, op) VALUES "
                + IntStream.range(100, 701).mapToObj(n -> "('" + timed(n, "a") + "', 'cancel'), ('{c}n" + n + "', 'cancel')").collect(Collectors.joining(",")));
        db.update("UPDATE " + table + " SET create_time = CASE WHEN gid <> '{c}undated' THEN now() - INTERVAL '31' DAY END");
        assertDone(call(context, "{c}just-ended", "confirm", ONE));
        assertThat(job.runOnce()).isFalse();
        assertThat(job.deleted()).isZero();

        answers.put("/1/v1/floors", "{\"floors\":{\"%d\":5000,\"%d\":%d}}".formatted(Slots.of("a"), Slots.of("c"), now));
        answers.put("/2/v1/floors", "{\"floors\":{\"%d\":9000}}".formatted(Slots.of("a")));
        assertThat(job.runOnce()).isTrue();
        assertThat(db.queryForList("SELECT DISTINCT gid FROM " + table, String.class))
                .containsExactlyInAnyOrder(open, unfinished, unreported, young, "{a}half-posted", "{c}open", "{c}just-ended");
        assertThat(job.deleted()).isEqualTo(2 * 601 + 6);
        assertThat(RoutingTest.region(context, "inspect", List.of(Map.of("gid", "{c}old", "branch", "01"))).at("/0/kept_since_ms").asLong())
                .as("a recovery must not replay a cleaned branch").isBetween(now - Duration.ofDays(30).toMillis(), now - Duration.ofDays(29).toMillis());
        db.update("DELETE FROM " + table.replace(".barrier", ".lockstep_store") + " WHERE name = 'kept-since'");
        assertThat(RoutingTest.region(context, "inspect", List.of(Map.of("gid", "{c}old", "branch", "01"))).at("/0/kept_since_ms").asLong())
                .as("an older release has left only a floor").isGreaterThanOrEqualTo(now);
        assertThat(job.runOnce()).isTrue();
        long cleanedAt = System.currentTimeMillis();
        Thread.sleep(2);
        assertThat(job.runOnce()).isTrue();
        assertThat(RoutingTest.region(context, "inspect", List.of(Map.of("gid", "{c}old", "branch", "01"))).at("/0/kept_since_ms").asLong())
                .as("later branches are not in doubt").isBetween(now, cleanedAt);
        assertThat(call(context, old, "try", ONE).status()).isEqualTo(409);
        List.of(open, "{c}open").forEach(gid -> assertDone(call(context, gid, "cancel", ONE)));
        assertThat(db.queryForObject("SELECT held FROM wallet", Long.class)).isZero();
    }
}
