package io.github.locksteptx.client;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpConnectTimeoutException;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Predicate;

/** Sends the same bytes to one coordinator after another until one gives a final answer. */
final class Transport {
    private static final ObjectMapper JSON = new ObjectMapper().enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
            .configure(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES, false);
    private static final Set<String> REJECTIONS =
            Set.of("invalid_argument", "already_exists", "failed_precondition", "not_found", "unauthenticated", "permission_denied");
    private static final Duration FALLBACK_PERIOD = Duration.ofSeconds(30);

    private final LockstepClient.Settings settings;
    private final HttpClient http;
    /** Later calls start at the address that answered, so that each of them does not wait for a failed region first. */
    private volatile Fallback fallback = new Fallback(0, System.nanoTime());

    private record Fallback(int index, long untilNanos) { }

    record Answer(Outcome outcome, JsonNode branches) {
        List<BranchResult> results() {
            return branches.valueStream().map(BranchResult::of).toList();
        }
    }

    Transport(LockstepClient.Settings settings, HttpClient http) {
        this.settings = settings;
        this.http = http;
    }

    Answer call(String method, JsonNode request, Map<String, String> headers, Predicate<Outcome> isFinal) {
        try {
            return retry(method, request.toString(), headers, isFinal);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new OutcomeUnknownException(e);
        }
    }

    private Answer retry(String method, String body, Map<String, String> headers, Predicate<Outcome> isFinal) throws InterruptedException {
        long deadline = System.nanoTime() + settings.timeout().toNanos();
        Fallback known = fallback;
        int first = known.untilNanos() - System.nanoTime() > 0 ? known.index() : 0;
        int count = settings.urls().size();
        boolean mayHaveRun = false;
        for (int attempt = 0;; attempt++) {
            int index = (first + attempt) % count;
            // The first round tries every address without a pause.
            long pauseMillis = attempt + 1 < count ? 0 : ThreadLocalRandom.current().nextLong(50, 100) << Math.min(attempt / count, 4);
            try {
                HttpResponse<byte[]> response = send(settings.urls().get(index), method, body, headers, deadline);
                String retryAfter = response.headers().firstValue("Retry-After").orElse("");
                if (retryAfter.matches("[0-9]{1,6}")) {
                    pauseMillis = Math.max(pauseMillis, 1000 * Long.parseLong(retryAfter));
                }
                Answer answer = read(response, isFinal);
                if (index != first) {
                    fallback = new Fallback(index, System.nanoTime() + FALLBACK_PERIOD.toNanos());
                }
                return answer;
            } catch (RequestRejectedException e) {
                // A rejection says nothing about an earlier attempt whose response was lost.
                throw mayHaveRun ? new OutcomeUnknownException(e) : e;
            } catch (IOException e) {
                mayHaveRun |= method.equals("Execute") && !(e instanceof ConnectException || e instanceof HttpConnectTimeoutException);
                if (TimeUnit.MILLISECONDS.toNanos(pauseMillis) >= deadline - System.nanoTime()) {
                    throw new OutcomeUnknownException(e);
                }
                Thread.sleep(pauseMillis);
            }
        }
    }

    private HttpResponse<byte[]> send(URI base, String method, String body, Map<String, String> headers, long deadline)
            throws IOException, InterruptedException {
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(base.toString().replaceAll("/+$", "") + "/lockstep.v1.Coordinator/" + method))
                .header("Content-Type", "application/json").POST(HttpRequest.BodyPublishers.ofString(body));
        headers.forEach(request::header);
        if (settings.token() != null) {
            request.setHeader("Authorization", "Bearer " + settings.token());
        }
        // HttpRequest.timeout would not cover a stalled response body.
        Future<HttpResponse<byte[]>> response = http.sendAsync(request.build(), HttpResponse.BodyHandlers.ofByteArray());
        try {
            return response.get(Math.min(settings.attemptTimeout().toNanos(), deadline - System.nanoTime()), TimeUnit.NANOSECONDS);
        } catch (ExecutionException e) {
            throw e.getCause() instanceof IOException cause ? cause : new IOException(e.getCause());
        } catch (TimeoutException e) {
            throw new IOException(base.getAuthority() + " did not answer in time", e);
        } finally {
            response.cancel(true);
        }
    }

    /** Throws IOException for every response that is neither a final state nor one of the coordinator's rejections. */
    private static Answer read(HttpResponse<byte[]> response, Predicate<Outcome> isFinal) throws IOException {
        String source = response.uri().getAuthority() + " answered " + response.statusCode();
        if (!response.headers().firstValue("Content-Type").orElse("").startsWith("application/json")) {
            throw new IOException(source + " without JSON");
        }
        JsonNode body = JSON.readTree(response.body());
        String code = body.path("code").asText();
        if (response.statusCode() / 100 == 4 && REJECTIONS.contains(code)) {
            throw new RequestRejectedException(code, body.path("message").asText());
        }
        if (response.statusCode() != 200) {
            throw new IOException(source + ": " + body.path("message").asText());
        }
        return Arrays.stream(Outcome.Phase.values()).filter(phase -> body.path("phase").asText().equals("PHASE_" + phase))
                .map(phase -> new Outcome(body.path("gid").asText(), phase, body.path("reason").asText())).filter(isFinal)
                .map(outcome -> new Answer(outcome, body.path("branches"))).findFirst().orElseThrow(() -> new IOException(source + " without a decision"));
    }
}
