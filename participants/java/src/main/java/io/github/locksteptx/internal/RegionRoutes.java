package io.github.locksteptx.internal;

import static io.github.locksteptx.internal.Call.CANCEL;
import static io.github.locksteptx.internal.Call.CONFIRM;
import static io.github.locksteptx.internal.Call.TRY;

import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import org.springframework.jdbc.core.RowCallbackHandler;

/** The JSON routes that coordinators use for failover and drift checks of a shared or pinned participant. */
final class RegionRoutes {
    private static final int INSPECT_MAX = 1000;

    private final Database db;
    private final Fences fences;
    private final Barrier barrier;

    record SlotEpoch(Integer slot, long epoch) { }

    record SlotList(List<Integer> slots) { }

    record Key(String gid, String branch) { }

    record Reopening(String gid, String branch, long epoch) { }

    RegionRoutes(Database db, Fences fences, Barrier barrier) {
        this.db = db;
        this.fences = fences;
        this.barrier = barrier;
    }

    Object serve(String method, String path, byte[] body) {
        return switch (method + " " + path) {
            case "GET /lockstep/probe" -> Map.of("fenced", true, "batch", true, "tries", true, "settle", true, "apply", false, "movable", false, "hold", false);
            case "GET /lockstep/state" -> fences.all().stream().map(row -> Map.of("slot", row.slot(), "epoch", row.epoch(), "here", !row.replica())).toList();
            case "POST /lockstep/fence" -> raise(read(body, SlotEpoch[].class));
            case "POST /lockstep/tries" -> Map.of("tries", tries(read(body, SlotList.class).slots()));
            case "POST /lockstep/inspect" -> inspect(read(body, Key[].class));
            case "POST /lockstep/reopen" -> reopen(read(body, Reopening.class));
            default -> throw new ProtocolException(404, "a shared or pinned participant does not serve this method and path");
        };
    }

    private static <T> T read(byte[] body, Class<T> type) {
        T value = Json.read(Json.PROTOCOL, "body", body, Json.PROTOCOL.constructType(type));
        if (value instanceof Object[] items && Arrays.asList(items).contains(null)) {
            throw ProtocolException.invalid("body", "must not contain null");
        }
        return value;
    }

    private static long checkEpoch(long epoch) {
        if (epoch < 1) {
            throw ProtocolException.invalid("epoch", "must be a positive integer");
        }
        return epoch;
    }

    private Object raise(SlotEpoch[] slots) {
        if (slots.length == 0) {
            throw ProtocolException.invalid("slots", "must not be empty");
        }
        fences.raise(Arrays.stream(slots).map(at -> new Call.Fence(Slots.check("slot", at.slot()), checkEpoch(at.epoch()))).toList());
        return Map.of();
    }

    private Object reopen(Reopening in) {
        barrier.reopen(Call.id("gid", in.gid(), 128), Call.id("branch", in.branch(), 128), checkEpoch(in.epoch()));
        return Map.of();
    }

    /** Lists every branch of the slots' transactions that have an open try. One statement reads a consistent snapshot. */
    private Object tries(List<Integer> slots) {
        if (slots == null || slots.isEmpty()) {
            throw ProtocolException.invalid("slots", "must not be empty");
        }
        Set<Integer> asked = slots.stream().map(slot -> Slots.check("slots", slot)).collect(Collectors.toSet());
        Map<Key, Map<String, String>> branches = new LinkedHashMap<>();
        RowCallbackHandler add = row -> {
            Key key = new Key(row.getString(1), row.getString(2));
            String state = Map.of(TRY, "tried", CONFIRM, "confirmed", CANCEL, "cancelled").get(row.getString(4));
            if (asked.contains(Slots.of(key.gid()))) {
                // A branch's confirm or cancel sorts before its try.
                branches.putIfAbsent(key, Map.of("gid", key.gid(), "branch", key.branch(), "trans_type", row.getString(3),
                        "durability", row.getBoolean(5) ? "global" : "regional", "state", state));
            }
        };
        db.jdbc().query("""
                SELECT b.gid, b.branch_id, b.trans_type, b.op,
                  EXISTS (SELECT 1 FROM %2$s d WHERE d.gid = b.gid AND d.branch_id = b.branch_id AND d.durability = 'global')
                FROM %1$s b
                WHERE b.barrier_id = '01' AND b.op = b.reason AND b.op IN ('try', 'confirm', 'cancel') AND b.gid IN (
                  SELECT t.gid FROM %1$s t WHERE t.barrier_id = '01' AND t.op = 'try' AND t.reason = 'try' AND NOT EXISTS (
                    SELECT 1 FROM %1$s e WHERE e.gid = t.gid AND e.branch_id = t.branch_id AND e.barrier_id = '01' AND e.op IN ('confirm', 'cancel')))
                ORDER BY b.gid, b.branch_id, b.op""".formatted(db.table("barrier"), db.table("lockstep_touched")), add);
        return branches.values();
    }

    private Object inspect(Key[] keys) {
        if (keys.length > INSPECT_MAX) {
            throw ProtocolException.invalid("body", "has more than " + INSPECT_MAX + " branches");
        }
        if (keys.length == 0) {
            return List.of();
        }
        Map<Key, Map<String, String>> found = new HashMap<>();
        RowCallbackHandler add = row -> found.computeIfAbsent(new Key(row.getString(1), row.getString(2)), key -> new HashMap<>())
                .put(row.getString(3), row.getString(4));
        db.jdbc().query("SELECT gid, branch_id, op, reason FROM " + db.table("barrier") + " WHERE barrier_id = '01' AND gid IN (?"
                + ", ?".repeat(keys.length - 1) + ")", add, Arrays.stream(keys).map(key -> Call.id("gid", key.gid(), 128)).toArray());
        List<Fences.Row> floors = fences.all(); // A cleaner raises a floor before it deletes, so read them second.
        return Arrays.stream(keys).map(key -> Map.of("gid", key.gid(), "branch", Call.id("branch", key.branch(), 128), "ops", found.getOrDefault(key, Map.of()),
                "forgotten", !found.containsKey(key) && floors.get(Slots.of(key.gid())).mayHaveCleaned(key.gid()))).toList();
    }
}
