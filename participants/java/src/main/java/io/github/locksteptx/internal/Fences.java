package io.github.locksteptx.internal;

import io.github.locksteptx.internal.Call.Fence;
import java.sql.PreparedStatement;
import java.util.List;
import java.util.Map;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicLongArray;
import org.springframework.jdbc.core.RowMapper;

/** The highest epoch seen for each slot. It takes the same locks as the Go SDK, so both can share the table. */
final class Fences {
    private static final int LOCK_CLASS = 0x4c6f636b;
    private static final RowMapper<Row> ROW = (row, n) -> new Row(row.getInt(1), row.getLong(2), row.getLong(3), row.getBoolean(4));

    private final Database db;
    private final String table;
    /** The epochs last read. They only choose between a shared and an exclusive lock; the locked row decides. */
    private final AtomicLongArray seen = new AtomicLongArray(Slots.COUNT);

    /** A fence row. Cleanup sets the floor, and the Go SDK's replication marks replicas. */
    record Row(int slot, long epoch, long floorMillis, boolean replica) {
        /** Reports whether the barrier rows of a gid from NewGid may have been deleted. */
        boolean mayHaveCleaned(String gid) {
            return floorMillis > 0 && GidTime.of(gid).filter(millis -> millis <= floorMillis).isPresent();
        }
    }

    Fences(Database db) {
        this.db = db;
        table = db.table("lockstep_fence");
    }

    /** Locks the rows until the transaction ends, raises those that are lower, and returns them as they were. */
    Map<Integer, Row> lock(List<Fence> fences, boolean alwaysExclusive) {
        Map<Integer, Row> rows = new TreeMap<>();
        inLockOrder(fences).forEach((slot, epoch) -> {
            boolean exclusive = alwaysExclusive || epoch > seen.get(slot);
            Row row = lockRow(slot, exclusive);
            seen.set(slot, row.epoch());
            if (epoch > row.epoch()) {
                if (!exclusive) {
                    throw new ProtocolException(503, "the fence of slot " + slot + " went back to epoch " + row.epoch() + "; repeat the call");
                }
                db.jdbc().update("UPDATE " + table + " SET epoch = ? WHERE slot = ?", epoch, slot);
            }
            rows.put(slot, row);
        });
        return rows;
    }

    /** Raises many fences in few round trips, as a failover requires. It waits for the calls that hold them. */
    void raise(List<Fence> fences) {
        SortedMap<Integer, Long> epochs = inLockOrder(fences);
        db.inLongTransaction(() -> {
            if (db.postgres()) {
                db.jdbc().queryForList("SELECT pg_advisory_xact_lock(?, slot) FROM unnest(?) slot", LOCK_CLASS,
                        epochs.keySet().stream().mapToInt(Integer::intValue).toArray());
            }
            TransactionGuard.awaitStandby(db);
            return db.jdbc().batchUpdate("UPDATE " + table + " SET epoch = greatest(epoch, ?) WHERE slot = ?",
                    epochs.entrySet().stream().map(at -> new Object[] {at.getValue(), at.getKey()}).toList());
        });
    }

    /** Commits a higher floor. It waits for the calls that have passed the previous one. */
    void raiseFloor(int slot, long millis) {
        db.inTransaction(() -> {
            lockRow(slot, true);
            TransactionGuard.awaitStandby(db);
            return db.jdbc().update("UPDATE " + table + " SET floor_ms = ? WHERE slot = ? AND floor_ms < ?", millis, slot, millis);
        });
    }

    /** Locking in slot order avoids deadlocks. */
    private static SortedMap<Integer, Long> inLockOrder(List<Fence> fences) {
        SortedMap<Integer, Long> epochs = new TreeMap<>();
        fences.forEach(fence -> epochs.merge(fence.slot(), fence.epoch(), Math::max));
        return epochs;
    }

    private Row lockRow(int slot, boolean exclusive) {
        String select = "SELECT slot, epoch, floor_ms, copied FROM " + table + " WHERE slot = ?";
        if (!db.postgres()) {
            return db.jdbc().queryForObject(select + (exclusive ? " FOR UPDATE" : " LOCK IN SHARE MODE"), ROW, slot);
        }
        // Two statements in one round trip. At READ COMMITTED, the second takes its snapshot after the first has the lock.
        Row row = db.jdbc().execute("SELECT pg_advisory_xact_lock" + (exclusive ? "" : "_shared") + "(" + LOCK_CLASS + ", ?); "
                + select + " AND current_setting('transaction_isolation') = 'read committed'", (PreparedStatement statement) -> {
                    statement.setInt(1, slot);
                    statement.setInt(2, slot);
                    statement.execute();
                    statement.getMoreResults();
                    try (var rows = statement.getResultSet()) {
                        return rows.next() ? ROW.mapRow(rows, 0) : null;
                    }
                });
        // At a higher level the snapshot predates the lock. FOR SHARE fails with 40001 if the row has changed since.
        return row != null ? row : db.jdbc().queryForObject(select + " FOR SHARE", ROW, slot);
    }

    /** Returns every row, indexed by slot. */
    List<Row> all() {
        List<Row> rows = db.jdbc().query("SELECT slot, epoch, floor_ms, copied FROM " + table + " ORDER BY slot", ROW);
        if (rows.size() != Slots.COUNT) {
            throw new IllegalStateException(table + " must have one row for each of the " + Slots.COUNT + " slots");
        }
        return rows;
    }

    static void requireCurrent(Fence fence, Row row) {
        if (fence.epoch() != 0 && fence.epoch() < row.epoch()) {
            throw new ProtocolException(412, "slot " + fence.slot() + " is at epoch " + row.epoch() + ", and the call has " + fence.epoch());
        }
    }
}
