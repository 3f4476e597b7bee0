package io.github.locksteptx.client;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import io.micrometer.observation.Observation;
import io.micrometer.observation.ObservationRegistry;
import io.micrometer.observation.transport.Kind;
import io.micrometer.observation.transport.SenderContext;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.function.Predicate;

/** Runs transactions through the native HTTP API, with retries and fallback to other regions. It is thread-safe. */
public final class LockstepClient {
    private static final String RESULT = "lockstep.result";

    private final Transport transport;
    private final ObjectMapper mapper;
    private final ObservationRegistry observations;
    private final Map<String, String> ownHeaders = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);

    /**
     * How to reach the coordinators.
     *
     * @param urls HTTP addresses of one deployment's coordinators, in order of preference
     * @param token a bearer token, or null
     * @param attemptTimeout the time after which an attempt is abandoned for the next address
     * @param timeout the limit for all attempts together
     */
    public record Settings(List<URI> urls, String token, Duration attemptTimeout, Duration timeout) {
        public Settings {
            urls = List.copyOf(urls);
            token = token == null || token.isBlank() ? null : token.strip();
            require(!urls.isEmpty(), "urls must not be empty");
            require(attemptTimeout.toMillis() > 0 && timeout.toMillis() > 0, "timeout and attempt-timeout must be positive");
            require(token == null || token.matches("[!-~]+"), "token must be one word of ASCII characters");
            for (URI url : urls) {
                boolean https = "https".equals(url.getScheme());
                require((https || "http".equals(url.getScheme())) && url.getHost() != null, "urls must begin with http://HOST or https://HOST");
                require(token == null || https || url.getHost().matches("localhost|127(\\.[0-9]+){3}|\\[::1]"),
                        "token would be sent to " + url.getHost() + " unencrypted; use https://, or set lockstep.client.mesh if a sidecar adds TLS");
            }
        }

        private static void require(boolean condition, String problem) {
            if (!condition) {
                throw new IllegalArgumentException("lockstep.client." + problem);
            }
        }

        @Override
        public String toString() {
            return "Settings[urls=" + urls + "]"; // without the token
        }
    }

    /** The mapper serializes payloads. */
    public LockstepClient(Settings settings, HttpClient http, ObjectMapper mapper, ObservationRegistry observations) {
        this(new Transport(settings, http), mapper, observations);
    }

    private LockstepClient(Transport transport, ObjectMapper mapper, ObservationRegistry observations) {
        this.transport = transport;
        this.mapper = mapper;
        this.observations = observations;
    }

    /** Returns a client that also sends a header to the coordinators, for example for a gateway. {@link Transaction#header} reaches the branches. */
    public LockstepClient withHeader(String name, String value) {
        HttpRequest.newBuilder().header(name, value); // throws for an invalid header
        LockstepClient copy = new LockstepClient(transport, mapper, observations);
        copy.ownHeaders.putAll(ownHeaders);
        copy.ownHeaders.put(name, value);
        return copy;
    }

    /**
     * Runs a transaction and returns its decision: exactly one of {@link Outcome#committed} and {@link Outcome#aborted} is true.
     *
     * @throws OutcomeUnknownException if there was no final answer in time. This is not a refusal
     * @throws RequestRejectedException if the request is invalid or not authorized
     */
    public Outcome execute(Transaction transaction) {
        return decide(transaction).outcome();
    }

    /** Like {@link #execute}, and also returns the branches with their results. */
    public Execution executeWithBranches(Transaction transaction) {
        Transport.Answer answer = decide(transaction);
        return new Execution(answer.outcome(), answer.results());
    }

    private Transport.Answer decide(Transaction transaction) {
        return call("Execute", transaction.toJson(mapper), outcome -> outcome.committed() || outcome.aborted());
    }

    /** Reads a transaction. It is empty if the gid is unknown or its outcome has expired. */
    public Optional<Outcome> get(String gid) {
        return read(JsonNodeFactory.instance.objectNode().put("gid", gid)).map(Transport.Answer::outcome);
    }

    /** Reads a transaction's branches and messages. The list is empty if the gid is unknown, or if only its outcome is still kept. */
    public List<BranchResult> branches(String gid) {
        return read(JsonNodeFactory.instance.objectNode().put("gid", gid)).map(Transport.Answer::results).orElse(List.of());
    }

    /**
     * Reads the transaction of an idempotency key, and executes nothing. An empty result does not exclude a request that is still in flight.
     *
     * @param hashTag the hash tag that was sent with the key, or null
     */
    public Optional<Outcome> lookup(String idempotencyKey, String hashTag) {
        return read(JsonNodeFactory.instance.objectNode().put("idempotency_key", idempotencyKey).put("hash_tag", hashTag)).map(Transport.Answer::outcome);
    }

    private Optional<Transport.Answer> read(JsonNode request) {
        try {
            return Optional.of(call("Get", request, outcome -> true));
        } catch (RequestRejectedException e) {
            if (e.code().equals("not_found")) {
                return Optional.empty();
            }
            throw e;
        }
    }

    private Transport.Answer call(String method, JsonNode request, Predicate<Outcome> isFinal) {
        Map<String, String> headers = new HashMap<>(ownHeaders);
        SenderContext<Map<String, String>> context = new SenderContext<>(Map::put, Kind.CLIENT);
        context.setCarrier(headers);
        Observation observation = Observation.createNotStarted("lockstep.client", () -> context, observations).contextualName("lockstep " + method)
                .lowCardinalityKeyValue("lockstep.method", method).lowCardinalityKeyValue(RESULT, "unknown");
        return observation.observe(() -> {
            try {
                Transport.Answer answer = transport.call(method, request, headers, isFinal);
                String notCommitted = answer.outcome().aborted() ? "aborted" : "undecided";
                observation.lowCardinalityKeyValue(RESULT, answer.outcome().committed() ? "committed" : notCommitted);
                return answer;
            } catch (RequestRejectedException e) {
                observation.lowCardinalityKeyValue(RESULT, e.code());
                throw e;
            }
        });
    }
}
