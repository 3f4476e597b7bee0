package io.github.locksteptx.internal;

import java.util.Map;
import java.util.TreeMap;
import java.util.function.Predicate;

/** Names some commits of a database, as the count of each lane. This is Position of the Go package region/storecheck. */
record StorePosition(String id, long generation, Map<String, Long> lanes) {
    static StorePosition none(String id) {
        return new StorePosition(id, 0, Map.of());
    }

    StorePosition merge(StorePosition other) {
        return replace(none(id), other);
    }

    /** Merges without the lanes of {@code checked}. {@code next} must be a commit on a database that was found to have those. */
    StorePosition replace(StorePosition checked, StorePosition next) {
        if (next.generation != generation) {
            return next.generation > generation ? next : this;
        }
        Map<String, Long> merged = new TreeMap<>(only(lane -> checked.generation != generation || lanes.get(lane) > checked.count(lane)).lanes);
        next.lanes.forEach((lane, count) -> merged.merge(lane, count, Math::max));
        return new StorePosition(id, generation, merged);
    }

    StorePosition only(Predicate<String> lane) {
        Map<String, Long> kept = new TreeMap<>(lanes);
        kept.keySet().removeIf(lane.negate());
        return new StorePosition(id, generation, kept);
    }

    long count(String lane) {
        return lanes.getOrDefault(lane, 0L);
    }
}
