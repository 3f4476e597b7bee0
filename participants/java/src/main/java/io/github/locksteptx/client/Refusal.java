package io.github.locksteptx.client;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A branch's refusal of its try.
 *
 * @param branchId the branch, or empty if its participant did not name it; {@link LockstepClient#branches} always does
 * @param code the participant's code, {@link #INVALID} or empty
 * @param message the participant's message, which the coordinator may have truncated
 */
public record Refusal(String branchId, String code, String message) {
    /** The code of a try that was rejected as invalid. */
    public static final String INVALID = "invalid_argument";

    private static final ObjectMapper JSON = new ObjectMapper();
    private static final Pattern REASON = Pattern.compile(
            "(?:url:\\S* return failed: |branch (.+?) rejected its try: (?:HTTP status \\d+: |status \\d+ in a batch: )?)(.*)", Pattern.DOTALL);

    static Optional<Refusal> parse(String reason) {
        Matcher parts = REASON.matcher(reason);
        if (!parts.matches()) {
            return Optional.empty();
        }
        String text = parts.group(2).strip();
        // A truncated body ends inside its message, possibly in an escape sequence.
        JsonNode body = json(text).or(() -> json(text + "}")).or(() -> json(text.replaceFirst("\\\\+(u\\p{XDigit}{0,3})?$", "") + "\"}"))
                .orElseGet(JSON::missingNode);
        String message = body.path("message").asText(text);
        return Optional.of(parts.group(1) != null ? new Refusal(parts.group(1), INVALID, message)
                : new Refusal(body.path("branch").asText(), body.path("code").asText(), message));
    }

    private static Optional<JsonNode> json(String text) {
        try {
            return Optional.of(JSON.readTree(text));
        } catch (JsonProcessingException notJson) {
            return Optional.empty();
        }
    }
}
