package io.github.locksteptx.internal;

import static io.github.locksteptx.internal.Call.CANCEL;
import static io.github.locksteptx.internal.Call.CONFIRM;
import static io.github.locksteptx.internal.Call.TRY;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.springframework.jdbc.core.RowCallbackHandler;

/** Runs each branch operation at most once. The fence check, the barrier rows and the business change are one transaction. */
final class Barrier {
    /** Epochs from this value on belong to a deployment with several regions. */
    private static final long REGIONS_FROM = 100;
    private static final String BRANCH = " WHERE gid = ? AND branch_id = ? AND barrier_id = '01'";

    private final Database db;
    private final Fences fences;
    private final OpenTries openTries;

    /** What a call found: whether its method must run, whether a try has run in this database, and whether this call ends a stored try. */
    record Entry(boolean runs, boolean tried, boolean endsOpenTry) { }

    Barrier(Database db, Fences fences) {
        this.db = db;
        this.fences = fences;
        openTries = new OpenTries(db);
    }

    Database db() {
        return db;
    }

    OpenTries openTries() {
        return openTries;
    }

    /** Requires a transaction, which the caller must roll back after an exception. */
    Entry run(Call call, long lockMillis, Consumer<Entry> business) {
        if (call.own().epoch() == 0 && !call.op().equals(TRY)) {
            throw new ProtocolException(500, "a " + call.op() + " must come from a Lockstep coordinator, with Lockstep-Slot and Lockstep-Epoch");
        }
        TransactionGuard.install(db, lockMillis);
        Entry entry = enter(call);
        if (entry.runs()) {
            business.accept(entry);
            // After a swallowed SQL error the server may have ended the transaction, and the commit would still succeed.
            Map<String, String> rows = rows(call.gid(), call.branchId(), "");
            if (!rows.containsKey(call.op())) {
                throw new IllegalStateException("the database rolled back the " + call + ", but the method continued");
            }
            requireConsistent(call, rows); // If the tables are damaged, the rows differ from those that enter inferred.
        } else {
            TransactionGuard.awaitStandby(db);
        }
        return entry;
    }

    boolean hasRun(Call call, String op) {
        return db.jdbc().queryForList("SELECT reason FROM " + db.table("barrier") + BRANCH + " AND op = ?", String.class, call.gid(), call.branchId(), op)
                .contains(op);
    }

    /**
     * Writes the call's rows. With an old snapshot, conflicting calls still meet at a row that both write:
     * a try and a cancel insert the try's row, and a confirm and a cancel delete the open try. PostgreSQL then fails the later one with 40001.
     */
    private Entry enter(Call call) {
        Map<Integer, Fences.Row> locked = fences.lock(List.of(call.own(), call.account()), false);
        Fences.Row own = locked.get(call.own().slot());
        Fences.Row account = locked.get(call.account().slot());
        Fences.requireCurrent(call.own(), own);
        Fences.requireCurrent(call.account(), account);
        if (account.replica()) {
            throw new ProtocolException(call.account().epoch() == 0 ? 412 : 421, "slot " + call.account().slot() + " has its home elsewhere");
        }

        boolean isTry = call.op().equals(TRY);
        if (db.postgres() && !isTry) {
            db.jdbc().queryForList("SELECT pg_advisory_xact_lock(hashtextextended(?, 0))", call.gid() + "\u001f" + call.branchId() + "\u001f01");
        }
        boolean first = insert(call, call.op());
        // A cancel also writes the try's row, which blocks a try that is still on its way.
        boolean emptyCancel = call.op().equals(CANCEL) && insert(call, TRY);
        // On MySQL, a confirm and a cancel exclude each other on the try's row. Without one, they lock the rows that they read.
        boolean lockRows = !db.postgres() && (emptyCancel || call.op().equals(CONFIRM) && !lockTry(call));
        boolean endsOpenTry = first && !isTry && !emptyCancel && openTries.remove(call);
        Map<String, String> rows;
        if (first && isTry || endsOpenTry && !db.postgres() && !lockRows) {
            // On MySQL a read would fix the snapshot before the method takes its own locks. The writes already prove
            // that the branch has not ended: a cancel leaves a try row, and both outcomes delete the open try.
            rows = isTry ? Map.of(TRY, TRY) : Map.of(TRY, TRY, call.op(), call.op());
        } else {
            rows = rows(call.gid(), call.branchId(), lockRows ? " LOCK IN SHARE MODE" : "");
        }

        if (first && rows.size() == (emptyCancel ? 2 : 1) && own.mayHaveCleaned(call.gid())) {
            throw new ProtocolException(isTry ? 409 : 500, "the " + call + " is older than the barrier rows that are kept");
        }
        requireConsistent(call, rows);
        if ((first && isTry || emptyCancel) && (call.global() || Math.max(call.account().epoch(), account.epoch()) >= REGIONS_FROM)) {
            db.insertIfAbsent("lockstep_touched", "slot, gid, branch_id, durability",
                    call.account().slot(), call.gid(), call.branchId(), isTry && call.global() ? "global" : "");
        }
        boolean tried = !emptyCancel && TRY.equals(rows.get(TRY));
        return new Entry(first && (tried || !call.op().equals(CANCEL)), tried, endsOpenTry);
    }

    private static void requireConsistent(Call call, Map<String, String> rows) {
        if (call.op().equals(TRY) && (rows.containsKey(CANCEL) || !TRY.equals(rows.get(TRY)))) {
            throw new ProtocolException(409, "the " + call + " arrived after its cancel");
        }
        if (rows.containsKey(CONFIRM) && rows.containsKey(CANCEL)) {
            throw new ProtocolException(500, "the " + call + " contradicts the branch's earlier outcome; this needs manual review");
        }
    }

    private boolean insert(Call call, String op) {
        return db.insertIfAbsent("barrier", "trans_type, gid, branch_id, op, barrier_id, reason",
                call.transType(), call.gid(), call.branchId(), op, "01", call.op());
    }

    private boolean lockTry(Call call) {
        return !db.jdbc().queryForList("SELECT id FROM " + db.table("barrier") + BRANCH + " AND op = 'try' FOR UPDATE", call.gid(), call.branchId()).isEmpty();
    }

    /** Maps each op that has a row to the op that wrote the row. */
    private Map<String, String> rows(String gid, String branchId, String lockClause) {
        Map<String, String> rows = new HashMap<>();
        RowCallbackHandler add = row -> rows.put(row.getString(1), row.getString(2));
        db.jdbc().query("SELECT op, reason FROM " + db.table("barrier") + BRANCH + lockClause, add, gid, branchId);
        return rows;
    }

    /** Deletes a cancelled branch's rows, so that an operator can settle a transaction that another region has committed. */
    void reopen(String gid, String branchId, long epoch) {
        Call.Fence fence = new Call.Fence(Slots.of(gid), epoch);
        db.inTransaction(() -> {
            Fences.requireCurrent(fence, fences.lock(List.of(fence), true).get(fence.slot()));
            TransactionGuard.awaitStandby(db);
            Map<String, String> rows = rows(gid, branchId, "");
            if (rows.containsKey(CANCEL) && rows.containsKey(CONFIRM)) {
                throw new ProtocolException(409, "branch " + branchId + " of " + gid + " is both confirmed and cancelled; run lockstep drift run");
            }
            return rows.containsKey(CANCEL) ? db.jdbc().update("DELETE FROM " + db.table("barrier") + BRANCH, gid, branchId) : 0;
        });
    }
}
