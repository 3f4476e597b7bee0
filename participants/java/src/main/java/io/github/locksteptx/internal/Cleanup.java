package io.github.locksteptx.internal;

import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Collectors;

/**
 * One pass that deletes a database's old barrier rows, by the Go SDK's rules. A slot's floor stays below its oldest unfinished
 * transaction, and is committed before any row at or below it is deleted. The floor then refuses the late tries that those rows blocked.
 * Gids without a time are deleted by age. A pass can be interrupted, and several can run at once.
 */
final class Cleanup {
    private static final int PAGE = 500;

    private final Database db;
    private final Fences fences;
    private final StoreTable store;
    private final String table;
    private final AtomicLong deleted;
    private final Set<Integer> raised = new HashSet<>();

    private record Row(long id, String gid, List<String> branch, String op) { }

    Cleanup(Shards.Shard shard, AtomicLong deleted) {
        this.deleted = deleted;
        db = shard.db();
        fences = shard.fences();
        store = shard.store().table();
        table = db.table("barrier");
    }

    void timed(Map<Integer, Long> oldestUnfinished, Duration keep) throws InterruptedException {
        store.startKeptSince();
        long cutoff = System.currentTimeMillis() - keep.toMillis();
        Map<Integer, Long> floors = new HashMap<>();
        oldestUnfinished.forEach((slot, oldest) -> floors.put(slot, Math.min(oldest - 1, cutoff)));
        floors.values().removeIf(floor -> floor <= 0);
        String end = GidTime.prefix(floors.values().stream().reduce(0L, Math::max) + 1);
        String after = GidTime.PREFIX;
        while (true) {
            List<String> page = db.jdbc().queryForList("SELECT DISTINCT gid FROM " + table + " WHERE gid > ? AND gid < ? ORDER BY gid LIMIT " + PAGE,
                    String.class, after, end);
            if (page.isEmpty()) {
                return;
            }
            List<String> old = page.stream().filter(gid -> GidTime.of(gid).orElse(Long.MAX_VALUE) <= floors.getOrDefault(Slots.of(gid), -1L)).toList();
            old.stream().map(Slots::of).forEach(slot -> raise(slot, floors.get(slot)));
            delete(old, Long.MAX_VALUE);
            after = page.get(page.size() - 1);
        }
    }

    /** Skips the slots that may have an unfinished transaction as old as the rows. Half of {@code keep} allows for clock differences. */
    void untimed(Map<Integer, Long> oldestUnfinished, Duration keep) throws InterruptedException {
        long recent = System.currentTimeMillis() - keep.toMillis() / 2;
        // Rows that DTM wrote have no time. They are old if a later row is.
        String cutoff = "now() - INTERVAL '" + keep.toSeconds() + "' SECOND";
        long firstYoung = db.jdbc().queryForList("SELECT id FROM " + table + " WHERE create_time >= " + cutoff + " ORDER BY id LIMIT 1", Long.class)
                .stream().findFirst().orElse(Long.MAX_VALUE);
        long lastOld = db.jdbc().queryForObject("SELECT coalesce(max(id), 0) FROM " + table + " WHERE id < ? AND create_time < " + cutoff,
                Long.class, firstYoung);
        if (fences.all().stream().anyMatch(row -> row.floorMillis() > 0)) { // An older release may still be cleaning, and records no time.
            store.raiseKeptSince(System.currentTimeMillis() - keep.toMillis());
        }
        long after = 0;
        while (true) {
            List<Row> page = rows("id > ? AND id <= ? ORDER BY id LIMIT " + PAGE, after, lastOld);
            if (page.isEmpty()) {
                return;
            }
            List<String> old = page.stream().map(Row::gid)
                    .filter(gid -> GidTime.of(gid).isEmpty() && oldestUnfinished.getOrDefault(Slots.of(gid), 0L) > recent).distinct().toList();
            if (!old.isEmpty() && raised.isEmpty()) {
                raise(Slots.of(old.get(0)), 1); // Any floor tells a Go participant on these tables that rows may be missing.
            }
            if (!old.isEmpty()) {
                store.raiseKeptSince(System.currentTimeMillis() - keep.toMillis());
            }
            delete(old, lastOld);
            after = page.get(page.size() - 1).id();
        }
    }

    private void raise(int slot, long floor) {
        if (raised.add(slot)) {
            fences.raiseFloor(slot, floor);
        }
    }

    /** Deletes whole transactions. It keeps those with a row after {@code lastId}, or with an open try, whose cancel would otherwise be empty. */
    private void delete(List<String> gids, long lastId) throws InterruptedException {
        if (Thread.interrupted()) {
            throw new InterruptedException();
        }
        if (gids.isEmpty()) {
            return;
        }
        List<Row> rows = rows("gid IN (?" + ", ?".repeat(gids.size() - 1) + ")", gids.toArray());
        var ended = rows.stream().filter(row -> row.op().equals(Call.CONFIRM) || row.op().equals(Call.CANCEL)).map(Row::branch).collect(Collectors.toSet());
        var kept = rows.stream().filter(row -> row.id() > lastId || row.op().equals(Call.TRY) && !ended.contains(row.branch()))
                .map(Row::gid).collect(Collectors.toSet());
        List<Row> old = rows.stream().filter(row -> !kept.contains(row.gid())).toList();
        db.inLongTransaction(() -> {
            db.jdbc().batchUpdate("DELETE FROM " + table + " WHERE id = ?", old.stream().map(row -> new Object[] {row.id()}).toList());
            return db.jdbc().batchUpdate("DELETE FROM " + db.table("lockstep_touched") + " WHERE gid = ? AND branch_id = ?",
                    old.stream().map(Row::branch).distinct().map(List::toArray).toList());
        });
        deleted.addAndGet(old.size());
    }

    private List<Row> rows(String condition, Object... values) {
        return db.jdbc().query("SELECT id, gid, branch_id, op FROM " + table + " WHERE " + condition,
                (row, n) -> new Row(row.getLong(1), row.getString(2), List.of(row.getString(2), row.getString(3)), row.getString(4)), values);
    }
}
