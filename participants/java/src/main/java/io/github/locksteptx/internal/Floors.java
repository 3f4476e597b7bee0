package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.commons.logging.LogFactory;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.util.StringUtils;

/** Asks the coordinators for the time of each slot's oldest unfinished transaction. */
final class Floors {
    private static final long TIMEOUT_SECONDS = 10;

    private final List<HttpRequest> requests = new ArrayList<>();
    private final HttpClient http;

    Floors(ParticipantProperties settings, SslBundles bundles) {
        var cleanup = settings.cleanup();
        for (URI url : cleanup.urls()) {
            if (url.getHost() == null || !String.valueOf(url.getScheme()).matches("https?")) {
                throw new IllegalArgumentException("lockstep.participant.cleanup.urls must begin with http://HOST or https://HOST");
            }
            HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(url.toString().replaceAll("/+$", "") + "/v1/floors"));
            if (StringUtils.hasText(cleanup.token())) {
                if (url.getScheme().equals("http") && !settings.mesh().enabled() && !url.getHost().matches("localhost|127(\\.[0-9]+){3}|\\[::1]")) {
                    throw new IllegalArgumentException("lockstep.participant.cleanup.token would be sent to " + url.getHost() + " unencrypted; use https://");
                }
                request.header("Authorization", "Bearer " + cleanup.token().strip());
            }
            requests.add(request.build());
        }
        HttpClient.Builder client = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1);
        if (cleanup.sslBundle() != null) {
            client.sslContext(bundles.getBundle(cleanup.sslBundle()).createSslContext());
        }
        http = client.build();
    }

    /** Omits the slots of a coordinator that does not answer, and throws if none does. If two report a slot, the older time counts. */
    Map<Integer, Long> fetch() throws IOException, InterruptedException {
        Map<Integer, Long> floors = new HashMap<>();
        List<String> errors = new ArrayList<>();
        for (HttpRequest request : requests) {
            Future<HttpResponse<byte[]>> response = http.sendAsync(request, HttpResponse.BodyHandlers.ofByteArray());
            try {
                parse(response.get(TIMEOUT_SECONDS, TimeUnit.SECONDS)).forEach((slot, millis) -> floors.merge(slot, millis, Math::min));
            } catch (IOException | ExecutionException | TimeoutException e) {
                errors.add(request.uri() + ": " + e);
            } finally {
                response.cancel(true);
            }
        }
        if (errors.size() == requests.size()) {
            throw new IOException("no coordinator reported its low watermarks; cleanup.urls must list admin addresses: " + errors);
        }
        errors.forEach(error -> LogFactory.getLog(Floors.class).warn("A coordinator did not report its low watermarks: " + error));
        return floors;
    }

    private static Map<Integer, Long> parse(HttpResponse<byte[]> response) throws IOException {
        if (response.statusCode() != 200) {
            throw new IOException("status " + response.statusCode());
        }
        JsonNode reported = Json.PROTOCOL.readTree(response.body()).path("floors");
        if (!reported.isObject()) {
            throw new IOException("the response has no floors");
        }
        Map<Integer, Long> floors = new HashMap<>();
        for (var floor : reported.properties()) {
            if (!floor.getKey().matches("[0-9]{1,4}") || Integer.parseInt(floor.getKey()) >= Slots.COUNT
                    || !floor.getValue().canConvertToLong() || floor.getValue().asLong() <= 0) {
                throw new IOException("invalid floor " + floor);
            }
            floors.put(Integer.valueOf(floor.getKey()), floor.getValue().asLong());
        }
        return floors;
    }
}
