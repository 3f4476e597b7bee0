package io.github.locksteptx.internal;

import static io.github.locksteptx.internal.Call.CANCEL;
import static io.github.locksteptx.internal.Call.CONFIRM;
import static io.github.locksteptx.internal.Call.TRY;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.springframework.jdbc.core.RowCallbackHandler;

/** The JSON routes that coordinators use for failover and drift checks of a shared or pinned participant. */
final class RegionRoutes {
    private static final int INSPECT_MAX = 1000;
    private static final Map<String, String> STATES = Map.of(TRY, "tried", CONFIRM, "confirmed", CANCEL, "cancelled");

    private final List<Shards.Shard> shards;
    private final Stores stores;

    record SlotEpoch(Integer slot, long epoch) { }

    record SlotList(List<Integer> slots) { }

    record Key(String gid, String branch) { }

    private record Branch(String transType, boolean global, Map<String, String> ops) {
        boolean ran(String op) {
            return op.equals(ops.get(op));
        }
    }

    record Reopening(String gid, String branch, long epoch) { }

    RegionRoutes(Shards shards) {
        this.shards = shards.all();
        stores = shards.stores();
    }

    /** {@code claim} is null if the request has none. */
    Object serve(String method, String path, byte[] body, boolean batch, StoreClaim claim) {
        String route = method + " " + path;
        if (route.equals("GET /lockstep/probe")) {
            return Map.of("fenced", true, "batch", batch, "tries", true, "settle", true, "apply", false, "movable", false, "hold", false);
        }
        if (route.equals("POST " + Stores.PATH)) {
            return stores.serve(read(body, Stores.Request.class), claim);
        }
        Supplier<Object> work = switch (route) {
            case "GET /lockstep/state" -> () -> state().stream().map(row -> Map.of("slot", row.slot(), "epoch", row.epoch(), "here", !row.replica())).toList();
            case "POST /lockstep/fence" -> () -> raise(read(body, SlotEpoch[].class));
            case "POST /lockstep/tries" -> () -> Map.of("tries", tries(read(body, SlotList.class).slots()));
            case "POST /lockstep/inspect" -> () -> inspect(read(body, Key[].class));
            case "POST /lockstep/reopen" -> () -> reopen(read(body, Reopening.class));
            default -> throw new ProtocolException(404, "a shared or pinned participant does not serve this method and path");
        };
        stores.require(claim, path.equals("/lockstep/state") || path.equals("/lockstep/fence")); // These do not depend on what was lost.
        Object result = work.get();
        if (path.equals("/lockstep/fence") || path.equals("/lockstep/reopen")) {
            stores.witness(claim);
        }
        return result;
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

    /** Returns each slot's highest fence. A call raises it in one database only, so the others catch up before it is reported. */
    private List<Fences.Row> state() {
        List<List<Fences.Row>> tables = shards.stream().map(shard -> shard.fences().all()).toList();
        List<Fences.Row> highest = IntStream.range(0, Slots.COUNT)
                .mapToObj(slot -> tables.stream().map(rows -> rows.get(slot)).max(Comparator.comparingLong(Fences.Row::epoch)).orElseThrow()).toList();
        List<Call.Fence> uneven = highest.stream().filter(row -> tables.stream().anyMatch(rows -> rows.get(row.slot()).epoch() < row.epoch()))
                .map(row -> new Call.Fence(row.slot(), row.epoch())).toList();
        if (!uneven.isEmpty()) {
            shards.forEach(shard -> shard.fences().raise(uneven));
        }
        return highest;
    }

    private Object raise(SlotEpoch[] slots) {
        if (slots.length == 0) {
            throw ProtocolException.invalid("slots", "must not be empty");
        }
        List<Call.Fence> fences = Arrays.stream(slots).map(at -> new Call.Fence(Slots.check("slot", at.slot()), checkEpoch(at.epoch()))).toList();
        shards.forEach(shard -> shard.fences().raise(fences));
        return Map.of();
    }

    private Object reopen(Reopening in) {
        shards.forEach(shard -> shard.barrier().reopen(Call.id("gid", in.gid(), 128), Call.id("branch", in.branch(), 128), checkEpoch(in.epoch())));
        return Map.of();
    }

    /** Lists every branch of the slots' transactions that have an open try. An ended branch in any database proves the decision. */
    private Object tries(List<Integer> slots) {
        if (slots == null || slots.isEmpty()) {
            throw ProtocolException.invalid("slots", "must not be empty");
        }
        Set<Integer> asked = slots.stream().map(slot -> Slots.check("slots", slot)).collect(Collectors.toSet());
        List<String> gids = shards.stream().flatMap(shard -> shard.db().jdbc().queryForList("""
                SELECT t.gid FROM %1$s t WHERE t.barrier_id = '01' AND t.op = 'try' AND t.reason = 'try' AND NOT EXISTS (
                  SELECT 1 FROM %1$s e WHERE e.gid = t.gid AND e.branch_id = t.branch_id AND e.barrier_id = '01' AND e.op IN ('confirm', 'cancel'))
                """.formatted(shard.db().table("barrier")), String.class).stream()).filter(gid -> asked.contains(Slots.of(gid))).distinct().toList();
        List<Map<String, String>> listed = new ArrayList<>();
        branches(gids).forEach((key, branch) -> Stream.of(CANCEL, CONFIRM, TRY).filter(branch::ran).findFirst().ifPresent(op ->
                listed.add(Map.of("gid", key.gid(), "branch", key.branch(), "trans_type", branch.transType(),
                        "durability", branch.global() ? "global" : "regional", "state", STATES.get(op)))));
        return listed;
    }

    /** Reads the transactions' branches. If several databases have rows of a branch, those beside its try count. */
    private Map<Key, Branch> branches(List<String> gids) {
        Map<Key, Branch> merged = new TreeMap<>(Comparator.comparing(Key::gid).thenComparing(Key::branch));
        for (Shards.Shard shard : shards) {
            Map<Key, Branch> found = new HashMap<>();
            RowCallbackHandler add = row -> {
                Branch empty = new Branch(row.getString(3), row.getBoolean(6), new HashMap<>());
                found.computeIfAbsent(new Key(row.getString(1), row.getString(2)), key -> empty).ops().put(row.getString(4), row.getString(5));
            };
            Database db = shard.db();
            for (int from = 0; from < gids.size(); from += INSPECT_MAX) {
                Object[] page = gids.subList(from, Math.min(from + INSPECT_MAX, gids.size())).toArray();
                db.jdbc().query("""
                        SELECT b.gid, b.branch_id, b.trans_type, b.op, b.reason,
                          EXISTS (SELECT 1 FROM %s d WHERE d.gid = b.gid AND d.branch_id = b.branch_id AND d.durability = 'global')
                        FROM %s b WHERE b.barrier_id = '01' AND b.gid IN (?%s)
                        """.formatted(db.table("lockstep_touched"), db.table("barrier"), ", ?".repeat(page.length - 1)), add, page);
            }
            found.forEach((key, branch) -> merged.merge(key, branch, (first, second) -> first.ran(TRY) ? first : second));
        }
        return merged;
    }

    private Object inspect(Key[] keys) {
        if (keys.length > INSPECT_MAX) {
            throw ProtocolException.invalid("body", "has more than " + INSPECT_MAX + " branches");
        }
        if (keys.length == 0) {
            return List.of();
        }
        Arrays.stream(keys).forEach(key -> Call.id("branch", key.branch(), 128));
        Map<Key, Branch> found = branches(Arrays.stream(keys).map(key -> Call.id("gid", key.gid(), 128)).toList());
        // A cleaner raises a floor before it deletes, so read them second.
        List<List<Fences.Row>> floors = shards.stream().map(shard -> shard.fences().all()).toList();
        // An older release leaves only a floor. Its retention is unknown, so it may have deleted any row.
        boolean cleaned = floors.stream().flatMap(List::stream).anyMatch(row -> row.floorMillis() > 0);
        long assumed = cleaned ? System.currentTimeMillis() : 0;
        long keptSince = shards.stream().mapToLong(shard -> shard.store().table().keptSince(assumed)).max().orElseThrow();
        return Arrays.stream(keys).map(key -> Map.of("gid", key.gid(), "branch", key.branch(), "ops", found.containsKey(key) ? found.get(key).ops() : Map.of(),
                "kept_since_ms", found.containsKey(key) || GidTime.of(key.gid()).isPresent() ? 0 : keptSince,
                "forgotten", !found.containsKey(key) && floors.stream().anyMatch(rows -> rows.get(Slots.of(key.gid())).mayHaveCleaned(key.gid())))).toList();
    }
}
