package io.github.locksteptx.client;

import com.fasterxml.jackson.databind.JsonNode;
import java.nio.charset.StandardCharsets;
import java.util.Base64;

/**
 * The state of a branch or message. A status is {@code pending}, {@code done}, {@code refused} or {@code skipped}.
 *
 * @param secondStatus the status of the confirm, cancel or message
 * @param lastError the last unsuccessful response, or empty
 * @param result the try's response as text. It is kept only if a later branch {@linkplain Transaction#useResults uses it}
 */
public record BranchResult(String id, String tryStatus, String secondStatus, int attempts, String lastError, String result) {
    static BranchResult of(JsonNode branch) {
        JsonNode result = branch.path("result");
        return new BranchResult(branch.path("id").asText(), branch.path("try_status").asText(), branch.path("second_status").asText(),
                branch.path("attempts").asInt(), branch.path("last_error").asText(),
                result.isContainerNode() ? result.toString() : new String(Base64.getDecoder().decode(result.asText("")), StandardCharsets.UTF_8));
    }
}
