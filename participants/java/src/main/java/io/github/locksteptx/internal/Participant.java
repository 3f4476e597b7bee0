package io.github.locksteptx.internal;

import io.github.locksteptx.internal.Branches.Route;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import io.micrometer.observation.transport.Kind;
import io.micrometer.observation.transport.ReceiverContext;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import java.util.function.Supplier;

/** Runs branch calls behind the barrier, each in a span that continues the coordinator's trace. */
final class Participant {
    private static final String RESULT = "lockstep.result";
    private static final Map<Integer, String> RESULTS = Map.of(400, "invalid", 409, "refused", 412, "stale", 421, "moved", 425, "ongoing");

    private final Map<String, Route> routes;
    private final Shards shards;
    private final ObservationRegistry observations;

    Participant(Map<String, Route> routes, Shards shards, ObservationRegistry observations) {
        this.routes = routes;
        this.shards = shards;
        this.observations = observations;
    }

    boolean serves(String path) {
        return routes.containsKey(path);
    }

    void call(String path, Call call, byte[] payload) {
        call(path, call, payload, () -> { });
    }

    /** The test kit fails a call in {@code beforeCommit}, which runs after the method. */
    void call(String path, Call call, byte[] payload, Runnable beforeCommit) {
        Route route = routes.get(path);
        if (route == null) {
            throw new ProtocolException(404, "no branch is served at this path");
        }
        if (!route.op().equals(call.op())) {
            throw ProtocolException.invalid("op", "this path serves " + route.op());
        }
        if (payload.length > Call.PAYLOAD_BYTES_MAX) {
            throw ProtocolException.invalid("payload", "exceeds " + Call.PAYLOAD_BYTES_MAX + " bytes");
        }
        observe(route.name(), call, () -> invoke(route, call, payload, beforeCommit));
    }

    /** Confirms or cancels a branch with the payload of its try. */
    void settle(Call call) {
        if (!call.op().equals(Call.CONFIRM) && !call.op().equals(Call.CANCEL)) {
            throw ProtocolException.invalid("op", "must be confirm or cancel");
        }
        observe("lockstep/settle", call, () -> {
            Optional<OpenTries.Stored> stored = shards.all().stream().flatMap(shard -> shard.barrier().openTries().find(call).stream()).findFirst();
            Route route = stored.map(found -> routes.get(Branches.path(found.name(), call.op()))).orElse(null);
            if (route != null) {
                return invoke(route, call, stored.get().payload(), () -> { });
            }
            return withoutMethod(call, entry -> entry.endsOpenTry() && stored.isEmpty()
                    ? new ProtocolException(503, "the try committed during the " + call + "; repeat the call")
                    : new ProtocolException(422, "this participant has no open try for the " + call));
        });
    }

    private Barrier.Entry invoke(Route route, Call call, byte[] payload, Runnable beforeCommit) {
        Barrier.Entry entry = Database.retryConflicts(() -> {
            Attempt attempt = new Attempt(shards, route, call, payload, beforeCommit);
            try {
                return attempt.run();
            } catch (RuntimeException e) {
                if (attempt.reachedDatabase()) {
                    throw e;
                }
                // The call cannot be routed, for example because its payload is invalid. A repeat or an empty cancel must still succeed.
                return withoutMethod(call, found -> e);
            }
        });
        if (!entry.tried() && shards.all().size() > 1) {
            // A cancel is empty only if no database has its try, and it must block a late try in all of them.
            return withoutMethod(call, found -> route.method().violation("was routed to another database than its try, which is still open"));
        }
        return entry;
    }

    /** Passes the barrier of the try's database, or of all if there is no try. It throws the given error if the method would have to run. */
    private Barrier.Entry withoutMethod(Call call, Function<Barrier.Entry, RuntimeException> error) {
        List<Shards.Shard> tried = shards.all().stream().filter(shard -> shard.barrier().hasRun(call, Call.TRY)).toList();
        Barrier.Entry last = null;
        for (Shards.Shard shard : tried.isEmpty() ? shards.all() : tried) {
            last = Database.retryConflicts(() -> shard.pass(shard.barrier(), call, shard.db()::inOneTransaction, entry -> {
                throw error.apply(entry);
            }));
        }
        return last;
    }

    private void observe(String name, Call call, Supplier<Barrier.Entry> work) {
        ReceiverContext<Map<String, String>> context = new ReceiverContext<>(Map::get, Kind.SERVER);
        context.setCarrier(call.headers());
        Observation observation = Observation.createNotStarted("lockstep.branch", () -> context, observations).contextualName(name + " " + call.op())
                .lowCardinalityKeyValue("lockstep.name", name).lowCardinalityKeyValue("lockstep.op", call.op())
                .highCardinalityKeyValue("lockstep.gid", call.gid()).highCardinalityKeyValue("lockstep.branch", call.branchId())
                .lowCardinalityKeyValue(RESULT, "error");
        observation.observe(() -> {
            try {
                Barrier.Entry entry = work.get();
                String skipped = entry.tried() ? "repeat" : "empty_cancel";
                observation.lowCardinalityKeyValue(RESULT, entry.runs() ? "done" : skipped);
            } catch (RuntimeException e) {
                observation.lowCardinalityKeyValue(RESULT, RESULTS.getOrDefault(Reply.status(e), "error"));
                throw e;
            }
        });
    }
}
