package io.github.locksteptx.client;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.Headers;
import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpHandler;
import com.sun.net.httpserver.HttpServer;
import io.github.locksteptx.internal.ClientAutoConfiguration;
import io.micrometer.observation.ObservationRegistry;
import io.micrometer.tracing.Span;
import io.micrometer.tracing.Tracer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.actuate.health.Status;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.autoconfigure.jdbc.DataSourceAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;

/** The retry rules, against scripted servers. participants/internal/javatest runs the client against real coordinators. */
class LockstepClientTest {
    private static final HttpHandler COMMITTED = reply(200, "{\"gid\":\"g\",\"phase\":\"PHASE_COMMITTING\"}");
    private static final HttpHandler DROP = HttpExchange::close;
    private static final Duration LONG = Duration.ofMinutes(1);

    private final List<HttpServer> servers = new ArrayList<>();
    private final List<String> bodies = new CopyOnWriteArrayList<>();
    private final List<Headers> headers = new CopyOnWriteArrayList<>();
    private final Transaction payment = Transaction.withKey("order-1").branch("a", "http://127.0.0.1:1/debit", Map.of("amount", 5));

    @EnableAutoConfiguration(exclude = DataSourceAutoConfiguration.class)
    static class Application { }

    @AfterEach
    void stop() {
        servers.forEach(server -> server.stop(0));
    }

    private static HttpHandler reply(int status, String body) {
        return exchange -> {
            exchange.getResponseHeaders().set("Content-Type", body.startsWith("{") ? "application/json" : "text/html");
            exchange.sendResponseHeaders(status, body.length());
            exchange.getResponseBody().write(body.getBytes(StandardCharsets.UTF_8));
            exchange.close();
        };
    }

    private static HttpHandler error(int status, String code) {
        return reply(status, "{\"code\":\"" + code + "\",\"message\":\"details\"}");
    }

    /** Starts a server that follows a script and then repeats its last step. */
    private URI server(HttpHandler... script) throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
        AtomicInteger step = new AtomicInteger();
        server.createContext("/lockstep.v1.Coordinator/", exchange -> {
            bodies.add(new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8));
            headers.add(exchange.getRequestHeaders());
            script[Math.min(step.getAndIncrement(), script.length - 1)].handle(exchange);
        });
        server.start();
        servers.add(server);
        return URI.create("http://127.0.0.1:" + server.getAddress().getPort() + "/");
    }

    private static LockstepClient client(Duration attemptTimeout, Duration timeout, URI... urls) {
        return new LockstepClient(new LockstepClient.Settings(List.of(urls), null, attemptTimeout, timeout),
                HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build(), new ObjectMapper(), ObservationRegistry.NOOP);
    }

    @Test
    void readsBranchResultsExactly() throws IOException {
        LockstepClient client = client(LONG, LONG, server(reply(200, """
                {"phase":"PHASE_COMMITTED","branches":[{"id":"a","result":{"fee":0.10}},{"id":"b","result":"b2s="},{"id":"c"}]}""")));
        assertThat(client.branches("g")).extracting(BranchResult::result).containsExactly("{\"fee\":0.10}", "ok", "");
    }

    @Test
    void readsRefusals() {
        String refused = "url:http://a/try return failed: ";
        for (String end : List.of("\"}", "\"", "", "\\u00")) {
            assertThat(Refusal.parse(refused + "{\"code\":\"c\",\"branch\":\"a\",\"message\":\"no" + end)).contains(new Refusal("a", "c", "no"));
        }
        assertThat(Refusal.parse(refused + "no funds")).contains(new Refusal("", "", "no funds"));
        for (String status : List.of("HTTP status 400", "status 400 in a batch")) {
            assertThat(Refusal.parse("branch a rejected its try: " + status + ": {\"message\":\"no\"}")).contains(new Refusal("a", Refusal.INVALID, "no"));
        }
        assertThat(Refusal.parse("Timeout after 35 seconds")).isEmpty();
    }

    @Test
    void theBeanSendsHeadersAndReportsHealth() throws IOException {
        new WebApplicationContextRunner().withConfiguration(AutoConfigurations.of(ClientAutoConfiguration.class)).withPropertyValues(
                "lockstep.client.urls=" + server(COMMITTED, error(404, "not_found"), error(401, "unauthenticated")), "lockstep.client.connect-timeout=1m",
                "lockstep.client.mesh=true", "lockstep.client.token=t", "lockstep.client.headers.x-gateway=g", "management.health.lockstep-client.enabled=true")
                .run(context -> {
                    context.getBean(LockstepClient.class).execute(payment.header("X-Tenant", "eu").requestTimeout(Duration.ofSeconds(7)));
                    assertThat(bodies.get(0)).contains("{\"headers\":{\"X-Tenant\":\"eu\"},\"request_timeout_ms\":7000}");
                    assertThat(List.of(headers.get(0).getFirst("Authorization"), headers.get(0).getFirst("X-Gateway"))).containsExactly("Bearer t", "g");
                    assertThat(context.getBean(HealthIndicator.class).health().getStatus()).isEqualTo(Status.UP);
                    assertThat(context.getBean(HealthIndicator.class).health().getStatus()).isEqualTo(Status.DOWN);
                });
    }

    @Test
    void looksUpAKey() throws IOException {
        LockstepClient client = client(LONG, LONG, server(error(404, "not_found"), COMMITTED));
        assertThat(client.lookup("order-1", null)).isEmpty();
        assertThat(client.lookup("order-1", "ann").orElseThrow().committed()).isTrue();
        assertThat(bodies.get(1)).isEqualTo("{\"idempotency_key\":\"order-1\",\"hash_tag\":\"ann\"}");
    }

    @Test
    void repeatsTheSameRequestUntilThereIsADecision() throws IOException {
        URI east = server(DROP, error(503, "unavailable"), reply(404, "<html>"));
        URI west = server(error(429, "resource_exhausted"), reply(200, "{\"phase\":\"PHASE_RUNNING\"}"), COMMITTED);
        assertThat(client(LONG, LONG, east, west).execute(payment).committed()).isTrue();
        assertThat(bodies).hasSize(6).containsOnly(bodies.get(0));
        assertThat(bodies.get(0)).contains("\"idempotency_key\":\"order-1\"");
    }

    @Test
    void leavesARegionThatStallsInItsResponse() throws IOException {
        URI stalled = server(exchange -> exchange.sendResponseHeaders(200, 100));
        assertThat(client(Duration.ofSeconds(1), LONG, stalled, server(COMMITTED)).execute(payment).committed()).isTrue();
    }

    @Test
    void laterCallsStartAtTheRegionThatAnswered() throws IOException {
        LockstepClient client = client(LONG, LONG, server(DROP), server(COMMITTED));
        client.execute(payment);
        client.execute(payment);
        assertThat(bodies).hasSize(3);
    }

    @Test
    void aTimeoutIsNeverARefusal() throws IOException {
        LockstepClient client = client(LONG, Duration.ofMillis(300), server(error(504, "deadline_exceeded")));
        assertThatThrownBy(() -> client.execute(payment)).isInstanceOf(OutcomeUnknownException.class);
    }

    @Test
    void aRejectionIsFinalOnlyIfNoEarlierAttemptMayHaveRun() throws IOException {
        URI rejecting = server(error(401, "unauthenticated"));
        assertThatThrownBy(() -> client(LONG, LONG, rejecting).execute(payment))
                .isInstanceOfSatisfying(RequestRejectedException.class, e -> assertThat(e.code()).isEqualTo("unauthenticated"));
        assertThat(bodies).hasSize(1);
        assertThatThrownBy(() -> client(LONG, LONG, server(DROP), rejecting).execute(payment)).isInstanceOf(OutcomeUnknownException.class);
    }

    @Test
    void waitsAsLongAsRetryAfterSays() throws IOException {
        URI overloaded = server(exchange -> {
            exchange.getResponseHeaders().set("Retry-After", "3600");
            error(429, "resource_exhausted").handle(exchange);
        }, COMMITTED);
        assertThatThrownBy(() -> client(LONG, LONG, overloaded).execute(payment)).isInstanceOf(OutcomeUnknownException.class);
    }

    @Test
    void getDistinguishesUnknownFromAborted() throws IOException {
        LockstepClient client = client(LONG, LONG, server(error(404, "not_found"), reply(200, "{\"gid\":\"g\",\"phase\":\"PHASE_ABORTED\",\"reason\":\"r\"}")));
        assertThat(client.get("g")).isEmpty();
        assertThat(client.get("g")).contains(new Outcome("g", Outcome.Phase.ABORTED, "r"));
    }

    @Test
    void aMapsOrderDoesNotChangeTheRequest() {
        TreeMap<String, Integer> ascending = new TreeMap<>(Map.of("a", 1, "b", 2));
        Map<String, Integer> descending = new LinkedHashMap<>(ascending.descendingMap());
        assertThat(Transaction.withKey("k").message("m", "u", descending).toJson(new ObjectMapper()))
                .isEqualTo(Transaction.withKey("k").message("m", "u", ascending).toJson(new ObjectMapper()));
    }

    @Test
    void onlyAMessageCanIgnoreTheBodyOfItsAnswer() {
        Transaction transaction = Transaction.withKey("k").message("m", "u", Map.of());
        assertThat(transaction.ignoreBody("m").toJson(new ObjectMapper()).toString()).contains("\"ignore_body\":true");
        assertThatThrownBy(() -> transaction.ignoreBody("other")).isInstanceOf(IllegalArgumentException.class);
    }

    @Test
    void theBeanSendsTheTokenAndTheCurrentTrace() throws IOException {
        try (var context = new SpringApplicationBuilder(Application.class).web(WebApplicationType.NONE)
                .run("--lockstep.client.urls=" + server(COMMITTED), "--lockstep.client.token=secret")) {
            Tracer tracer = context.getBean(Tracer.class);
            Span span = tracer.nextSpan().start();
            Tracer.SpanInScope scope = tracer.withSpan(span);
            try (scope) {
                context.getBean(LockstepClient.class).execute(payment);
            }
            assertThat(headers.get(0).getFirst("Authorization")).isEqualTo("Bearer secret");
            assertThat(headers.get(0).getFirst("traceparent")).contains(span.context().traceId());
        }
    }
}
