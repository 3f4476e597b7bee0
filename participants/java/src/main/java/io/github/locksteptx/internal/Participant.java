package io.github.locksteptx.internal;

import io.github.locksteptx.internal.Branches.Route;
import io.github.locksteptx.participant.OngoingException;
import io.github.locksteptx.participant.RefusedException;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import io.micrometer.observation.transport.Kind;
import io.micrometer.observation.transport.ReceiverContext;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.Map;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import org.springframework.validation.method.MethodValidationException;

/** Runs branch calls behind the barrier, each in a span that continues the coordinator's trace. */
final class Participant {
    private final Map<String, Route> routes;
    private final Barrier barrier;
    private final OpenTries openTries;
    private final ObservationRegistry observations;

    Participant(Map<String, Route> routes, Barrier barrier, OpenTries openTries, ObservationRegistry observations) {
        this.routes = routes;
        this.barrier = barrier;
        this.openTries = openTries;
        this.observations = observations;
    }

    boolean serves(String path) {
        return routes.containsKey(path);
    }

    void call(String path, Call call, byte[] payload) {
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
        observe(route.name(), call, () -> invoke(route, call, payload));
    }

    /** Confirms or cancels a branch with the payload of its try. */
    void settle(Call call) {
        if (!call.op().equals(Call.CONFIRM) && !call.op().equals(Call.CANCEL)) {
            throw ProtocolException.invalid("op", "must be confirm or cancel");
        }
        observe("lockstep/settle", call, () -> {
            OpenTries.Stored stored = openTries.find(call).filter(found -> serves(Branches.path(found.name(), call.op())))
                    .orElseThrow(() -> new ProtocolException(422, "this participant has no open try for the " + call));
            invoke(routes.get(Branches.path(stored.name(), call.op())), call, stored.payload());
        });
    }

    /** Unwraps a TCC method's exception, and keeps refusals and invalid input apart from other failures. */
    private static RuntimeException classify(Call call, RuntimeException thrown) {
        Throwable cause = thrown;
        while (cause.getCause() != null
                && (cause instanceof UndeclaredThrowableException || cause instanceof CompletionException || cause instanceof ExecutionException)) {
            cause = cause.getCause();
        }
        if (cause instanceof RefusedException || cause instanceof OngoingException || cause instanceof ProtocolException) {
            return (RuntimeException) cause;
        }
        // Bean Validation is optional, so its exception is compared by name.
        if (cause instanceof MethodValidationException || cause.getClass().getName().equals("jakarta.validation.ConstraintViolationException")) {
            return ProtocolException.invalid("payload", cause.getMessage());
        }
        return new IllegalStateException("the " + call + " failed: " + cause, cause);
    }

    private void invoke(Route route, Call call, byte[] payload) {
        if (call.op().equals(Call.CONFIRM) && openTries.find(call).isEmpty()) {
            throw new ProtocolException(500, "the " + call + " has no try, so nothing was run; the transaction must set try_url");
        }
        try {
            route.method().invoke(call, payload);
        } catch (RuntimeException e) {
            throw classify(call, e);
        }
        if (call.op().equals(Call.TRY)) {
            openTries.add(call, route.name(), payload);
        } else {
            openTries.remove(call);
        }
    }

    private void observe(String name, Call call, Runnable business) {
        ReceiverContext<Map<String, String>> context = new ReceiverContext<>(Map::get, Kind.SERVER);
        context.setCarrier(call.headers());
        Observation.createNotStarted("lockstep.branch", () -> context, observations).contextualName(name + " " + call.op())
                .lowCardinalityKeyValue("lockstep.name", name).lowCardinalityKeyValue("lockstep.op", call.op())
                .highCardinalityKeyValue("lockstep.gid", call.gid()).highCardinalityKeyValue("lockstep.branch", call.branchId())
                .observe(() -> barrier.run(call, business));
    }
}
