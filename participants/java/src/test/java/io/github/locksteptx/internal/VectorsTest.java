package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import java.io.File;
import java.io.IOException;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

/** Runs the protocol's vectors, which the Go SDK's tests run too. */
class VectorsTest {
    private final JsonNode vectors;

    VectorsTest() throws IOException {
        vectors = Json.PROTOCOL.readTree(new File("../protocol/vectors.json"));
    }

    @Test
    void slots() {
        assertThat(vectors.get("slots")).isNotEmpty().allSatisfy(v -> assertThat(Slots.of(v.get("id").asText())).isEqualTo(v.get("slot").asInt()));
    }

    @TestFactory
    Stream<DynamicTest> sharedOnPostgres() {
        return cases("shared", Server.POSTGRES);
    }

    @TestFactory
    Stream<DynamicTest> sharedOnMysql() {
        return cases("shared", Server.MYSQL);
    }

    @TestFactory
    Stream<DynamicTest> pinnedOnPostgres() {
        return cases("pinned", Server.POSTGRES);
    }

    @TestFactory
    Stream<DynamicTest> pinnedOnMysql() {
        return cases("pinned", Server.MYSQL);
    }

    private Stream<DynamicTest> cases(String placement, Server server) {
        var cases = vectors.get("cases").valueStream().filter(c -> c.get("placements").valueStream().anyMatch(p -> p.asText().equals(placement))).toList();
        assertThat(cases).isNotEmpty();
        boolean shared = placement.equals("shared");
        Endpoint east = new Endpoint(server, Endpoint.newSchema());
        Endpoint west = new Endpoint(server, shared ? east.schema() : Endpoint.newSchema());
        return cases.stream().map(c -> dynamicTest(c.get("name").asText(), () -> {
            String account = c.get("account").asText();
            east.accounts().open(account);
            if (!shared) {
                west.accounts().open(account);
            }
            for (JsonNode step : c.get("steps")) {
                run(step.get("at").asText().equals("east") ? east : west, account, step);
            }
        })).onClose(east::close).onClose(west::close);
    }

    private static void run(Endpoint at, String account, JsonNode step) throws IOException, InterruptedException {
        String body = step.has("body") ? step.get("body").toString() : step.path("raw_body").asText();
        HttpResponse<byte[]> response = at.send(step.get("method").asText(), step.get("path").asText(),
                strings(step.get("query")), strings(step.get("headers")), body.getBytes(StandardCharsets.UTF_8));
        JsonNode answer = Json.PROTOCOL.readTree(response.body());
        String description = step + " got " + answer;
        assertThat(response.statusCode()).as(description).isEqualTo(step.get("status").asInt());
        if (step.has("response")) {
            assertThat(matches(step.get("response"), answer)).as(description).isTrue();
        }
        if (step.has("includes")) {
            assertThat(answer).anyMatch(item -> matches(step.get("includes"), item));
        }
        if (step.has("funds")) {
            assertThat(at.accounts().funds(account)).as(description).containsExactly(step.at("/funds/available").asLong(), step.at("/funds/held").asLong());
        }
    }

    private static Map<String, String> strings(JsonNode object) {
        return object == null ? Map.of() : Json.PROTOCOL.convertValue(object, new TypeReference<>() { });
    }

    private static boolean matches(JsonNode want, JsonNode got) {
        if (want.isObject() && !want.isEmpty()) {
            return want.propertyStream().allMatch(field -> matches(field.getValue(), got.path(field.getKey())));
        }
        if (want.isArray()) {
            return got.isArray() && want.size() == got.size() && IntStream.range(0, want.size()).allMatch(i -> matches(want.get(i), got.get(i)));
        }
        return want.equals(got);
    }
}
