package io.github.locksteptx.participant;

import com.fasterxml.jackson.annotation.JsonValue;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.Map;

/** Describes what a branch does to its account, for {@link BranchPlan}. Its methods modify and return it. */
public final class Plan {
    private static final ObjectMapper JSON = new ObjectMapper();

    private final ObjectNode fields = JSON.createObjectNode();

    private Plan() { }

    /** Starts a plan that changes nothing. */
    public static Plan create() {
        return new Plan();
    }

    /** Adds to an integer column at the try, which is refused if that passes a bound. A cancel subtracts it again. */
    public Plan atTry(String column, long change) {
        return add("try", column, change);
    }

    /** Adds to an integer column at the confirm. It may take from a bounded column only what the try has put there. */
    public Plan atConfirm(String column, long change) {
        return add("confirm", column, change);
    }

    /** Replaces a text at the confirm. The try is refused unless the column has {@code from}. An empty column is the empty string. */
    public Plan replace(String column, String from, String to) {
        fields.withObjectProperty("replace").putObject(column).put("from", from).put("to", to);
        return this;
    }

    /** Refuses the try unless a column has a text. */
    public Plan require(String column, String text) {
        fields.withObjectProperty("require").put(column, text);
        return this;
    }

    /** Appends a row of integers and strings to a history table at the confirm, in every region. */
    public Plan append(String table, Map<String, ?> row) {
        fields.withObjectProperty("append").set(table, JSON.valueToTree(row));
        return this;
    }

    /** Sets what the at-risk policy counts. By default that is the largest change. */
    public Plan amount(long amount) {
        fields.put("amount", amount);
        return this;
    }

    /** Names the version of the application. A transaction never has plans of two versions. */
    public Plan version(String version) {
        fields.put("version", version);
        return this;
    }

    /** Returns the plan as the sidecar receives it. */
    @JsonValue
    public JsonNode toJson() {
        return fields.deepCopy();
    }

    private Plan add(String stage, String column, long change) {
        ObjectNode changes = fields.withObjectProperty(stage);
        changes.put(column, Math.addExact(changes.path(column).asLong(), change));
        return this;
    }
}
