package io.github.locksteptx.internal;

import java.security.SecureRandom;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;

/** What this process knows that one database has acknowledged. */
final class StoreMemory {
    private static final SecureRandom RANDOM = new SecureRandom();

    private final String lanePrefix;
    private final Map<String, StorePosition> required = new HashMap<>();
    private final Deque<Lane> free = new ArrayDeque<>();
    private final Map<List<String>, Confirmation> servers = new HashMap<>();
    private String expected = "";
    private Commit last;

    /** This process's latest commit. */
    record Commit(StorePosition position, String server) { }

    /** A row that only this process raises, for one transaction at a time. */
    record Lane(String id, long generation, String name, long count) {
        StorePosition raised() {
            return new StorePosition(id, generation, Map.of(name, count + 1));
        }
    }

    /** A snapshot. A check takes it before it reads, so it can see every commit that the snapshot names. */
    record Requirement(String expected, Map<String, StorePosition> required) {
        /** This is false while nobody has registered the database. */
        boolean applies() {
            return !expected.isEmpty() || !required.isEmpty();
        }

        List<String> lanes() {
            return required.values().stream().flatMap(position -> position.lanes().keySet().stream()).toList();
        }

        StorePosition of(String id) {
            return required.getOrDefault(id, StorePosition.none(id));
        }
    }

    /** Says whether every witness was consulted after the process had reached a server. */
    private static final class Confirmation {
        private String challenge = randomName();
        private boolean confirmed;
        /** An older coordinator has called. It consults no witness, so requests without a claim need not wait. */
        private boolean waived;
    }

    StoreMemory(String lanePrefix) {
        this.lanePrefix = lanePrefix;
    }

    private static String randomName() {
        byte[] bytes = new byte[10];
        RANDOM.nextBytes(bytes);
        return HexFormat.of().formatHex(bytes);
    }

    synchronized void expect(String id) {
        expected = id;
    }

    synchronized Requirement requirement() {
        return new Requirement(expected, Map.copyOf(required));
    }

    synchronized void hear(StorePosition position, List<String> challenges) {
        required.merge(position.id(), position, StorePosition::merge);
        servers.values().forEach(server -> server.confirmed |= challenges.contains(server.challenge));
    }

    /** The result implies every position that was heard. */
    synchronized StoreClaim answer(String id) {
        return new StoreClaim(required.getOrDefault(id, StorePosition.none(id)), servers.entrySet().stream()
                .filter(at -> at.getKey().get(0).equals(id) && !at.getValue().confirmed).map(at -> at.getValue().challenge).toList(), false);
    }

    /** Reports whether a request may use a server. One with a claim always needs the confirmation. */
    synchronized boolean mayUse(String id, StoreTable.State found, boolean hasClaim, boolean fromCoordinator) {
        Confirmation state = servers.computeIfAbsent(List.of(id, found.server()), key -> new Confirmation());
        if (state.confirmed && !found.admitted()) { // The coordinator has checked another server, or has admitted one since.
            state.confirmed = false;
            state.challenge = randomName();
        }
        state.waived |= fromCoordinator && !hasClaim;
        return state.confirmed || state.waived && !hasClaim;
    }

    synchronized Lane takeLane(StoreIdentity in) {
        free.removeIf(lane -> !lane.id().equals(in.id()) || lane.generation() != in.generation());
        return free.isEmpty() ? new Lane(in.id(), in.generation(), lanePrefix + randomName(), 0) : free.pop();
    }

    /** Takes back a lane that was certainly not raised. */
    synchronized void giveBack(Lane lane) {
        free.push(lane);
    }

    /** Returns null before the first commit. */
    synchronized Commit last() {
        return last;
    }

    /** Notes a commit that raised a lane on a database that had {@code checked}. */
    synchronized void committed(Lane lane, String server, StorePosition checked) {
        last = new Commit(lane.raised(), server);
        free.push(new Lane(lane.id(), lane.generation(), lane.name(), lane.count() + 1));
        required.merge(lane.id(), lane.raised(), (known, next) -> known.replace(checked, next));
    }
}
