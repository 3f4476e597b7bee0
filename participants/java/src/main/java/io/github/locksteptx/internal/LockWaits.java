package io.github.locksteptx.internal;

import java.sql.SQLException;
import java.time.Duration;
import java.util.HashSet;
import java.util.Set;
import java.util.function.Function;
import java.util.function.LongSupplier;

/**
 * Keeps the calls that wait for a stuck session's locks from taking all connections and threads of a database.
 * After one call has waited in vain, calls wait only briefly for a while. The times affect only progress: a call that gives up has changed nothing.
 */
final class LockWaits {
    /** MySQL and MariaDB count in seconds. MariaDB then does not wait, and MySQL waits for one second. */
    static final long BRIEF_MILLIS = 20;
    private static final long STUCK_NANOS = Duration.ofSeconds(30).toNanos();
    /** One call gets the full wait this often, so that a busy account cannot starve. */
    private static final long FULL_WAIT_EVERY_NANOS = Duration.ofSeconds(5).toNanos();
    /** A slot is stuck after this many timeouts in a row. Its calls are then not repeated here, and only a few run at once. */
    private static final int TIMEOUTS_MAX = 3;
    private static final int STUCK_CALLS_MAX = 2;
    private static final int UNNAMED_MAX = 100_000;
    private static final int MYSQL_LOCK_TIMEOUT = 1205;

    private final Duration full;
    private final int[] timeouts = new int[Slots.COUNT];
    private final int[] running = new int[Slots.COUNT];
    /** The stuck calls that name no account. One account's calls are then in many slots, so their repeats share one limit. */
    private final Set<String> stuckUnnamed = new HashSet<>();
    private int runningUnnamed;
    private long stuckAt = System.nanoTime() - STUCK_NANOS;
    private long fullWaitAt = stuckAt;

    /** Asks for a new transaction after a brief wait. */
    static final class Again extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    LockWaits(Duration full) {
        if (full.toMillis() < 1) {
            throw new IllegalArgumentException("lockstep.participant.lock-wait must be positive");
        }
        this.full = full;
    }

    static boolean isTimeout(Throwable e) {
        return e instanceof SQLException sql && ("55P03".equals(sql.getSQLState()) || sql.getErrorCode() == MYSQL_LOCK_TIMEOUT);
    }

    /** Runs a call's transaction. Once that has its connection, it must ask for its limit in milliseconds. */
    <T> T run(Call call, Function<LongSupplier, T> transaction) {
        int slot = call.account().slot();
        long[] began = {0};
        boolean repeatsUnnamed = enter(call);
        try {
            T result = transaction.apply(() -> {
                began[0] = System.nanoTime();
                return limit(slot);
            });
            succeeded(call);
            return result;
        } catch (RuntimeException e) {
            throw Failures.causes(e).stream().anyMatch(LockWaits::isTimeout) ? timedOut(call, System.nanoTime() - began[0]) : e;
        } finally {
            leave(slot, repeatsUnnamed);
        }
    }

    private boolean stuck() {
        return System.nanoTime() - stuckAt < STUCK_NANOS;
    }

    /** Reports whether the call is in {@code stuckUnnamed}. */
    private synchronized boolean enter(Call call) {
        int slot = call.account().slot();
        if (!stuck()) {
            stuckUnnamed.clear();
        }
        boolean repeatsUnnamed = !stuckUnnamed.isEmpty() && stuckUnnamed.contains(call.toString());
        if (stuck() && timeouts[slot] >= TIMEOUTS_MAX && running[slot] >= STUCK_CALLS_MAX || repeatsUnnamed && runningUnnamed >= STUCK_CALLS_MAX) {
            throw busy(slot);
        }
        running[slot]++;
        runningUnnamed += repeatsUnnamed ? 1 : 0;
        return repeatsUnnamed;
    }

    private synchronized void leave(int slot, boolean repeatsUnnamed) {
        running[slot]--;
        runningUnnamed -= repeatsUnnamed ? 1 : 0;
    }

    private synchronized long limit(int slot) {
        if (!stuck()) {
            return full.toMillis();
        }
        if (timeouts[slot] == 0 || System.nanoTime() - fullWaitAt < FULL_WAIT_EVERY_NANOS) {
            return Math.min(BRIEF_MILLIS, full.toMillis());
        }
        fullWaitAt = System.nanoTime();
        return full.toMillis();
    }

    private synchronized void succeeded(Call call) {
        timeouts[call.account().slot()] = 0;
        if (!stuckUnnamed.isEmpty()) {
            stuckUnnamed.remove(call.toString());
        }
    }

    private synchronized ProtocolException timedOut(Call call, long tookNanos) {
        int slot = call.account().slot();
        boolean waitedFully = tookNanos >= full.toNanos();
        if (waitedFully) {
            stuckAt = System.nanoTime();
            fullWaitAt = stuckAt;
        }
        timeouts[slot] = waitedFully ? TIMEOUTS_MAX : Math.min(timeouts[slot] + 1, TIMEOUTS_MAX);
        ProtocolException busy = busy(slot);
        if (timeouts[slot] < TIMEOUTS_MAX) {
            busy.initCause(new Again());
        } else if (call.account().equals(call.own()) && stuckUnnamed.size() < UNNAMED_MAX) {
            stuckUnnamed.add(call.toString());
        }
        return busy;
    }

    private static ProtocolException busy(int slot) {
        return new ProtocolException(503, "another database session holds a lock that calls for slot " + slot + " need; nothing was changed, repeat the call");
    }
}
