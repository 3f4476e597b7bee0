package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.awaitility.Awaitility.await;

import com.google.protobuf.ByteString;
import com.google.protobuf.UnknownFieldSet;
import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.participant.BranchContext;
import io.github.locksteptx.participant.OngoingException;
import io.github.locksteptx.participant.RefusedException;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.tracing.Tracer;
import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.ThrowingConsumer;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.validation.method.MethodValidationException;
import org.springframework.validation.method.MethodValidationResult;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;

/** Transactions, races and traces, which the vectors cannot express. A subclass runs them on each database. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@Timeout(300)
abstract class ParticipantTest {
    private static final String TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";

    private final ExecutorService threads = Executors.newCachedThreadPool();
    private Endpoint endpoint;
    private JdbcTemplate db;

    abstract Server server();

    /** Counts the sessions that wait for a lock of this test's schema. */
    abstract String waitingSessions(String schema);

    /** Makes the server end the current transaction without Spring's knowledge. */
    abstract String loseTransaction();

    String isolation() {
        return server() == Server.POSTGRES ? "TRANSACTION_READ_COMMITTED" : "TRANSACTION_REPEATABLE_READ";
    }

    @BeforeAll
    void start() {
        endpoint = new Endpoint(server(), Endpoint.newSchema(), "server.servlet.context-path=/shop",
                "spring.datasource.hikari.transaction-isolation=" + isolation());
        db = endpoint.bean(JdbcTemplate.class);
    }

    @AfterAll
    void stop() {
        threads.shutdownNow();
        endpoint.close();
    }

    private int call(String account, String op, long epoch, String... more) throws IOException, InterruptedException {
        Map<String, String> headers = new HashMap<>(Map.of("Lockstep-Slot", "" + Slots.of(account), "Lockstep-Epoch", "" + epoch));
        for (int i = 0; i < more.length; i += 2) {
            headers.put(more[i], more[i + 1]);
        }
        return endpoint.send("POST", "/shop/debit/" + op, Map.of("gid", account, "branch_id", "01", "op", op, "trans_type", "tcc"), headers,
                ("{\"account\":\"" + account + "\",\"amount\":30}").getBytes(StandardCharsets.UTF_8)).statusCode();
    }

    private String open(String account) {
        endpoint.accounts().open(account);
        return account;
    }

    private void assertFunds(String account, long available, long held) {
        assertThat(endpoint.accounts().funds(account)).containsExactly(available, held);
    }

    /** Holds the first call inside its transaction until the second one waits for a lock, and returns both statuses. */
    private List<Integer> race(String account, Callable<Integer> first, Callable<Integer> second) throws Exception {
        CountDownLatch inside = new CountDownLatch(1);
        CountDownLatch proceed = new CountDownLatch(1);
        endpoint.accounts().afterNextChange(account, branch -> {
            inside.countDown();
            proceed.await();
        });
        Future<Integer> a = threads.submit(first);
        await().atMost(Duration.ofMinutes(1)).until(() -> a.isDone() || inside.getCount() == 0);
        if (a.isDone()) {
            throw new AssertionError("the first call ended early with " + a.get());
        }
        Future<Integer> b = threads.submit(second);
        try {
            await().atMost(Duration.ofMinutes(1)).pollInterval(Duration.ofMillis(150))
                    .until(() -> b.isDone() || db.queryForObject(waitingSessions(endpoint.schema()), Long.class) > 0);
            assertThat(b).as("the second call must wait for the first").isNotDone();
        } finally {
            proceed.countDown();
        }
        return List.of(a.get(), b.get());
    }

    @Test
    void anUnknownBranchIsRejectedUnlessTheApplicationServesIt() throws Exception {
        Map<String, String> headers = Map.of("Lockstep-Epoch", "1");
        assertThat(endpoint.send("POST", "/shop/debt/try", Map.of(), headers, new byte[0]).statusCode()).isEqualTo(400);
        assertThat(endpoint.send("POST", "/shop/debit/tyr", Map.of(), headers, new byte[0]).statusCode()).isEqualTo(400);
        assertThat(endpoint.send("GET", "/shop/own/try", Map.of(), headers, new byte[0]).statusCode()).isEqualTo(400);
        assertThat(endpoint.send("POST", "/shop/debt/try", Map.of("trans_type", "tcc", "branch_id", "01"), Map.of(), new byte[0]).statusCode()).isEqualTo(400);
        assertThat(endpoint.send("POST", "/shop/own/try", Map.of(), headers, new byte[0]).statusCode()).isEqualTo(200);
    }

    @Test
    void wrappedRefusalsAndInvalidInputAreDefinite() throws Exception {
        String account = open("definite");
        for (var thrown : Map.of(409, new CompletionException(new RefusedException("no")),
                400, new MethodValidationException(MethodValidationResult.emptyResult())).entrySet()) {
            endpoint.accounts().afterNextChange(account, branch -> {
                throw thrown.getValue();
            });
            assertThat(call(account, "try", 1)).isEqualTo(thrown.getKey());
        }
        assertFunds(account, 100, 0);
    }

    @Test
    void aConfirmWithoutATryRunsNothing() throws Exception {
        String account = open("untried");
        assertThat(call(account, "confirm", 1)).isEqualTo(500);
        assertFunds(account, 100, 0);
    }

    @Test
    void anyExceptionRollsBackTheChangeAndTheBarrierRow() throws Exception {
        String account = open("failing");
        for (var failure : Map.of(new IOException("checked"), 500, new IllegalStateException(), 500, new OngoingException("later"), 425).entrySet()) {
            endpoint.accounts().afterNextChange(account, branch -> {
                throw failure.getKey();
            });
            assertThat(call(account, "try", 1)).isEqualTo(failure.getValue());
            assertFunds(account, 100, 0);
        }
        assertThat(call(account, "try", 1)).isEqualTo(200);
        assertFunds(account, 70, 30);
    }

    @Test
    void aLostTransactionIsNotReportedAsSuccess() throws Exception {
        String account = open("lost");
        call(account, "try", 1);
        List<DataAccessException> swallowed = new ArrayList<>();
        endpoint.accounts().afterNextChange(account, branch -> {
            try {
                db.execute(loseTransaction());
            } catch (DataAccessException e) {
                swallowed.add(e);
            }
        });
        assertThat(call(account, "confirm", 1)).as("after %s", swallowed).isEqualTo(500);
        assertFunds(account, 70, 30);
    }

    @Test
    void aCancelWaitsForARunningTry() throws Exception {
        String account = open("try-cancel");
        assertThat(race(account, () -> call(account, "try", 1), () -> call(account, "cancel", 1))).containsExactly(200, 200);
        assertFunds(account, 100, 0);
    }

    @Test
    void onlyOneOfARacingConfirmAndCancelRuns() throws Exception {
        for (List<String> ops : List.of(List.of("confirm", "cancel"), List.of("cancel", "confirm"))) {
            String account = open(ops.get(0) + "-first");
            call(account, "try", 1);
            assertThat(race(account, () -> call(account, ops.get(0), 1), () -> call(account, ops.get(1), 1))).containsExactly(200, 500);
            assertFunds(account, ops.get(0).equals("confirm") ? 70 : 100, 0);
        }
    }

    @Test
    void raisingAFenceWaitsForRunningCalls() throws Exception {
        String account = open("fenced");
        call(account, "try", 1);
        byte[] fence = ("[{\"slot\":" + Slots.of(account) + ",\"epoch\":202}]").getBytes(StandardCharsets.UTF_8);
        assertThat(race(account, () -> call(account, "confirm", 1),
                () -> endpoint.send("POST", "/shop/lockstep/fence", Map.of(), Map.of(), fence).statusCode())).containsExactly(200, 200);
        assertThat(call(account, "confirm", 1)).isEqualTo(412);
    }

    @Test
    void theMethodContinuesTheCoordinatorsTrace() throws Exception {
        String account = open("traced");
        List<String> seen = new ArrayList<>();
        endpoint.accounts().afterNextChange(account,
                branch -> seen.addAll(List.of(branch.gid(), branch.branchId(), endpoint.bean(Tracer.class).currentSpan().context().traceId())));
        assertThat(call(account, "try", 1, "traceparent", "00-" + TRACE + "-00f067aa0ba902b7-01")).isEqualTo(200);
        assertThat(seen).containsExactly(account, "01", TRACE);
    }

    @Test
    void aBatchMemberKeepsItsTraceAndDurability() throws Exception {
        String account = open("batched");
        List<String> traces = new ArrayList<>();
        endpoint.accounts().afterNextChange(account, branch -> traces.add(endpoint.bean(Tracer.class).currentSpan().context().traceId()));
        ByteString member = strings("/shop/debit/try?x=1", account, "tcc", "01", "try", "{\"account\":\"batched\",\"amount\":30}")
                .mergeVarintField(7, Slots.of(account)).mergeVarintField(8, 101)
                .mergeLengthDelimitedField(11, strings("traceparent", "00-" + TRACE + "-00f067aa0ba902b7-01").build().toByteString())
                .mergeLengthDelimitedField(11, strings("lockstep-durability", "global").build().toByteString()).build().toByteString();
        endpoint.send("POST", "/shop/lockstep/v1/batch", Map.of(), Map.of(), strings().mergeLengthDelimitedField(1, member).build().toByteArray());
        assertThat(traces).containsExactly(TRACE);
        byte[] slots = ("{\"slots\":[" + Slots.of(account) + "]}").getBytes(StandardCharsets.UTF_8);
        assertThat(endpoint.send("POST", "/shop/lockstep/tries", Map.of(), Map.of(), slots).body()).asString(StandardCharsets.UTF_8).contains("global");
    }

    @Test
    void aCancelRowAloneBlocksALateTry() throws Exception {
        String account = open("damaged");
        call(account, "cancel", 1);
        db.update("DELETE FROM " + endpoint.schema() + ".barrier WHERE gid = ? AND op = 'try'", account);
        assertThat(call(account, "try", 1)).isEqualTo(409);
        assertFunds(account, 100, 0);
    }

    @Test
    void aCallThatWaitedSeesTheRaisedFence() throws Exception {
        String account = open("{overtaken}1");
        assertThat(race(account, () -> call(account, "try", 202), () -> call(open("{overtaken}2"), "try", 1))).containsExactly(200, 412);
    }

    @Test
    void aCallIsTheSameAloneAndInABatch() throws Exception {
        String account = open("alike");
        ThrowingConsumer<BranchContext> refuse = branch -> {
            HttpServletRequest request = ((ServletRequestAttributes) RequestContextHolder.currentRequestAttributes()).getRequest();
            throw new RefusedException("closed", request.getHeader("x-tenant") + request.getRequestURI() + request.getParameter("gid"));
        };
        String payload = "{\"account\":\"alike\",\"amount\":30}";
        endpoint.accounts().afterNextChange(account, refuse);
        var alone = endpoint.send("POST", "/shop/debit/try", Map.of("gid", account, "branch_id", "01", "op", "try", "trans_type", "tcc"),
                Map.of("X-Tenant", "eu"), payload.getBytes(StandardCharsets.UTF_8));
        endpoint.accounts().afterNextChange(account, refuse);
        ByteString member = strings("/shop/debit/try", account, "tcc", "01", "try", payload)
                .mergeLengthDelimitedField(11, strings("X-Tenant", "eu").build().toByteString()).build().toByteString();
        var batch = endpoint.send("POST", "/shop" + Batches.PATH, Map.of(), Map.of(), strings().mergeLengthDelimitedField(1, member).build().toByteArray());
        assertThat(List.of(alone, batch)).allSatisfy(response -> assertThat(response.body()).asString(StandardCharsets.UTF_8)
                .endsWith("{\"dtm_result\":\"FAILURE\",\"code\":\"closed\",\"branch\":\"01\",\"message\":\"eu/shop/debit/tryalike\"}"));
    }

    @Test
    void reportsHealthAndMetrics() throws Exception {
        MeterRegistry meters = endpoint.bean(MeterRegistry.class);
        double before = meters.get("lockstep.tries.open").gauge().value();
        call(open("metered"), "try", 1);
        call("metered", "try", 1);
        assertThat(meters.get("lockstep.tries.open").gauge().value()).isEqualTo(before + 1);
        assertThat(meters.get("lockstep.branch").tags("lockstep.op", "try", "lockstep.result", "repeat").timer().count()).isPositive();
        db.update("DELETE FROM " + endpoint.schema() + ".lockstep_fence WHERE slot = 0");
        int damaged = endpoint.send("GET", "/shop/actuator/health", Map.of(), Map.of(), new byte[0]).statusCode();
        db.update("INSERT INTO " + endpoint.schema() + ".lockstep_fence (slot) VALUES (0)");
        assertThat(damaged).isEqualTo(503);
    }

    /** Builds a protobuf message with string fields 1, 2 and so on. */
    private static UnknownFieldSet.Builder strings(String... values) {
        UnknownFieldSet.Builder message = UnknownFieldSet.newBuilder();
        for (int i = 0; i < values.length; i++) {
            message.mergeLengthDelimitedField(i + 1, ByteString.copyFromUtf8(values[i]));
        }
        return message;
    }

    @Test
    void aBranchUrlCannotBorrowTheCoordinatorsIdentity() throws Exception {
        String account = open("borrowed");
        String intended = "branch_id=01&gid=borrowed&op=try&trans_type=tcc";
        assertThat(call(account, "confirm", 1, "Lockstep-Call", intended)).isEqualTo(403);
        Map<String, String> query = Map.of("gid", account, "branch_id", "01", "op", "try", "trans_type", "tcc");
        for (String path : List.of("/shop/lockstep/fence", "/shop/lockstep/v1/batch", "/shop/actuator/health")) {
            assertThat(endpoint.send("POST", path, query, Map.of("Lockstep-Call", intended), new byte[0]).statusCode()).as(path).isEqualTo(403);
        }
        assertThat(endpoint.send("GET", "/shop/actuator/health", Map.of(), Map.of(), new byte[0]).statusCode()).isEqualTo(200);
        assertThat(call(account, "try", 1, "Lockstep-Call", intended)).isEqualTo(200);
    }

    @Test
    void aTryBelowTheCleanersFloorIsRefused() throws Exception {
        String gid = open("ls10000000010abcdefghjkmn");
        db.update("UPDATE " + endpoint.schema() + ".lockstep_fence SET floor_ms = 32 WHERE slot = ?", Slots.of(gid));
        assertThat(call(gid, "try", 1)).isEqualTo(409);
        assertThat(call(gid, "cancel", 1)).isEqualTo(500);
        db.update("UPDATE " + endpoint.schema() + ".lockstep_fence SET floor_ms = 31 WHERE slot = ?", Slots.of(gid));
        assertThat(call(gid, "try", 1)).isEqualTo(200);
    }

    @Test
    void anOversizedPayloadIsRefused() throws Exception {
        var response = endpoint.send("POST", "/shop/debit/try", Map.of("gid", "big", "branch_id", "01", "op", "try", "trans_type", "tcc"), Map.of(),
                new byte[Call.PAYLOAD_BYTES_MAX + 1]);
        assertThat(response.statusCode()).isEqualTo(400);
        assertThat(response.body()).asString(StandardCharsets.UTF_8).contains("exceeds 1048576 bytes");
    }

    @Test
    void aNewerSchemaStopsTheApplication() {
        db.update("UPDATE " + endpoint.schema() + ".lockstep_format SET version = 2 WHERE name = 'barrier'");
        assertThatThrownBy(() -> new Endpoint(server(), endpoint.schema())).hasMessageContaining("has version 2");
    }
}
