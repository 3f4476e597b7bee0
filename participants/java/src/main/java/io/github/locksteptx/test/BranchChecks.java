package io.github.locksteptx.test;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import io.github.locksteptx.internal.LocalCalls;
import io.github.locksteptx.participant.OngoingException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.springframework.context.ApplicationContext;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * JUnit 5 tests that call a branch through its barrier, as a coordinator on a bad network would. Return {@link #tests} from a
 * {@code @TestFactory} of a {@code @SpringBootTest}. The calls commit, and two of them confirm, so use a test database.
 */
public final class BranchChecks {
    private static final String TRY = "try";
    private static final String CONFIRM = "confirm";
    private static final String CANCEL = "cancel";
    private static final int RACES = 5;

    private final LocalCalls calls;
    private final Supplier<?> payloads;
    private final Supplier<?> state;
    private final List<Object> refused = new ArrayList<>();

    private BranchChecks(LocalCalls calls, Supplier<?> payloads, Supplier<?> state) {
        this.calls = calls;
        this.payloads = payloads;
        this.state = state;
    }

    /**
     * Describes the branch to check.
     *
     * @param payloads returns a payload that the try accepts, once for each transaction
     * @param state returns a snapshot, compared with equals, of everything that a cancel must restore
     */
    public static BranchChecks of(ApplicationContext context, String branch, Supplier<?> payloads, Supplier<?> state) {
        return new BranchChecks(new LocalCalls(context, branch), Objects.requireNonNull(payloads, "payloads"), Objects.requireNonNull(state, "state"));
    }

    /** Adds a test for a payload that the try must refuse, or reject as invalid. */
    public BranchChecks refusing(Object payload) {
        refused.add(payload);
        return this;
    }

    public Stream<DynamicTest> tests() {
        return Stream.concat(Stream.of(
                dynamicTest("repeated tries and confirms run once", () -> begin().repeats(CONFIRM)),
                dynamicTest("repeated cancels restore the state once", () -> begin().repeats(CANCEL)),
                dynamicTest("an empty cancel changes nothing", () -> begin().unchanged(CANCEL, 200)),
                dynamicTest("a late try is refused", () -> begin().lateTry()),
                dynamicTest("a rolled-back try or confirm leaves nothing", () -> begin().rollbacks(CONFIRM)),
                dynamicTest("a rolled-back try or cancel leaves nothing", () -> begin().rollbacks(CANCEL)),
                dynamicTest("a try that races its cancel leaves nothing", () -> IntStream.range(0, RACES).forEach(round -> begin().race()))),
                refused.stream().map(payload -> dynamicTest("refuses " + payload, () -> new Branch(payload).refusal())));
    }

    private Branch begin() {
        return new Branch(payloads.get());
    }

    /** The branch in one new transaction. */
    private final class Branch {
        private final String gid = "check-" + UUID.randomUUID();
        private final Object initial = state.get();
        private final Object payload;

        Branch(Object payload) {
            this.payload = payload;
            assertTrue(!TransactionSynchronizationManager.isActualTransactionActive(), "The test must not be @Transactional: the calls cannot see its data");
        }

        void repeats(String outcome) {
            send(TRY, 200);
            unchanged(TRY, 200);
            send(outcome, 200);
            unchanged(outcome, 200);
            if (outcome.equals(CANCEL)) {
                assertEquals(initial, state.get(), "The cancel did not undo the try");
            } else {
                assertNotEquals(initial, state.get(), "The state must show the effect of a confirmed branch");
            }
            unchanged(TRY, outcome.equals(CANCEL) ? 409 : 200);
        }

        void lateTry() {
            unchanged(CANCEL, 200);
            unchanged(TRY, 409);
        }

        void rollbacks(String outcome) {
            for (String op : List.of(TRY, outcome)) {
                Object before = state.get();
                LocalCalls.Result result = calls.call(gid, op, payload, () -> {
                    throw new OngoingException("rolled back by BranchChecks");
                });
                assertEquals(425, result.status(), "The " + op + " failed: " + result.message());
                assertEquals(before, state.get(), "The " + op + " made a change outside the barrier's transaction");
                send(op, 200);
            }
        }

        void race() {
            CompletableFuture<Void> cancel = CompletableFuture.runAsync(() -> send(CANCEL, 200), work -> new Thread(work).start());
            try {
                send(TRY, 200, 409);
            } finally {
                cancel.join();
            }
            assertEquals(initial, state.get(), "A try and its cancel changed the state");
        }

        void refusal() {
            unchanged(TRY, 409, 400);
            unchanged(CANCEL, 200);
        }

        void unchanged(String op, Integer... statuses) {
            Object before = state.get();
            send(op, statuses);
            assertEquals(before, state.get(), "This " + op + " must not change the state");
        }

        private void send(String op, Integer... statuses) {
            LocalCalls.Result result = calls.call(gid, op, payload, () -> { });
            assertTrue(List.of(statuses).contains(result.status()), "The " + op + " must be answered with " + List.of(statuses) + ", but got " + result);
        }
    }
}
