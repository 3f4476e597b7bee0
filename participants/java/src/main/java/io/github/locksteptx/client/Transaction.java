package io.github.locksteptx.client;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectWriter;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/** Describes a TCC transaction for {@link LockstepClient#execute}. Its methods modify and return it. */
public final class Transaction {
    private final ObjectNode fields = JsonNodeFactory.instance.objectNode();
    private final List<Part> parts = new ArrayList<>();

    private record Part(String list, ObjectNode fields, Object payload) { }

    /** The stage at which {@link LockstepClient#execute} returns. */
    public enum Wait {
        /** The decision is durable. Confirms or cancels may still be running. */
        DECIDED,
        /** Every branch has been confirmed or cancelled. */
        SETTLED,
        /** The messages have been delivered too. */
        FINISHED
    }

    /** Where the decision is stored before it counts. A global decision survives the loss of its region. */
    public enum Durability { REGIONAL, GLOBAL }

    private Transaction() { }

    /** Starts a transaction. Derive the key from your own data, such as the order number, so that a retry after a crash has the same key. */
    public static Transaction withKey(String idempotencyKey) {
        if (idempotencyKey == null || idempotencyKey.isBlank()) {
            throw new IllegalArgumentException("The idempotency key must not be empty; without it a retry would start a second transaction");
        }
        Transaction transaction = new Transaction();
        transaction.fields.put("idempotency_key", idempotencyKey);
        return transaction;
    }

    /** Keeps the transaction in an account's home region. The tag is part of the transaction's identity, so a retry must repeat it. */
    public Transaction hashTag(String account) {
        fields.put("hash_tag", Objects.requireNonNull(account, "account"));
        return this;
    }

    /** Adds a branch that is served at {@code url/try}, {@code url/confirm} and {@code url/cancel}. Its try follows those named in {@code after}. */
    public Transaction branch(String id, String url, Object payload, String... after) {
        Objects.requireNonNull(url, "url");
        ObjectNode branch = fields.objectNode().put("id", id)
                .put("try_url", url + "/try").put("confirm_url", url + "/confirm").put("cancel_url", url + "/cancel");
        List.of(after).forEach(branch.putArray("after")::add);
        parts.add(new Part("branches", branch, payload));
        return this;
    }

    /** Adds a message, which is delivered at least once if the transaction commits. */
    public Transaction message(String id, String url, Object payload) {
        parts.add(new Part("messages", fields.objectNode().put("id", id).put("url", url), payload));
        return this;
    }

    /** Aborts the transaction if it is still undecided after this time. */
    public Transaction timeout(Duration timeout) {
        fields.withObjectProperty("options").put("timeout_ms", timeout.toMillis());
        return this;
    }

    /** Limits each call of a branch. */
    public Transaction requestTimeout(Duration timeout) {
        if (timeout.toMillis() < 1) {
            throw new IllegalArgumentException("The request timeout must be at least 1 ms");
        }
        fields.withObjectProperty("options").put("request_timeout_ms", timeout.toMillis());
        return this;
    }

    /** Sends a header with every branch call and message. A retry of the transaction must repeat it. */
    public Transaction header(String name, String value) {
        fields.withObjectProperty("options").withObjectProperty("headers").put(Objects.requireNonNull(name, "name"), Objects.requireNonNull(value, "value"));
        return this;
    }

    /** Adds the responses of the tries that a branch follows to its own try's payload, in the field {@code results}. */
    public Transaction useResults(String branchId) {
        parts.stream().map(Part::fields).filter(part -> part.path("id").asText().equals(branchId) && !part.path("after").isEmpty()).findFirst()
                .orElseThrow(() -> new IllegalArgumentException("Add the branch " + branchId + " first, and name the branches that it follows"))
                .put("use_results", true);
        return this;
    }

    /** Makes status 200 deliver a message even if the answer's body contains {@code FAILURE} or {@code ONGOING}. */
    public Transaction ignoreBody(String messageId) {
        parts.stream().map(Part::fields).filter(part -> part.path("id").asText().equals(messageId) && part.has("url")).findFirst()
                .orElseThrow(() -> new IllegalArgumentException("Add the message " + messageId + " first"))
                .put("ignore_body", true);
        return this;
    }

    public Transaction durability(Durability durability) {
        fields.withObjectProperty("options").put("durability", "DURABILITY_" + durability.name());
        return this;
    }

    public Transaction waitUntil(Wait stage) {
        fields.put("wait", "WAIT_" + stage.name());
        return this;
    }

    ObjectNode toJson(ObjectMapper mapper) {
        // An older coordinator compares a retry's payloads byte by byte, and a map's order can differ between JVM runs.
        ObjectWriter writer = mapper.writer().with(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS).without(SerializationFeature.INDENT_OUTPUT);
        ObjectNode request = fields.deepCopy();
        for (Part part : parts) {
            try {
                byte[] payload = part.payload() == null ? new byte[0] : writer.writeValueAsBytes(part.payload());
                request.withArrayProperty(part.list()).add(part.fields().deepCopy().put("payload", payload));
            } catch (JsonProcessingException e) {
                throw new IllegalArgumentException("The payload of " + part.fields().get("id") + " cannot be written as JSON", e);
            }
        }
        return request;
    }
}
