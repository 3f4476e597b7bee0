package io.github.locksteptx.internal;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import java.util.Map;
import java.util.Objects;

/** What a database records about itself. This is Identity of the Go package region/storecheck. */
@JsonInclude(JsonInclude.Include.NON_EMPTY)
@JsonIgnoreProperties(ignoreUnknown = true)
record StoreIdentity(String id, long generation, String deployment, String region, String server, String mark, String detail,
        @JsonProperty("intact_ms") long intactMillis) {
    static final String EMPTY = "empty";
    static final String FOREIGN = "foreign";
    static final String BEHIND = "behind";
    static final String RECOVERING = "recovering";
    static final String UNCONFIRMED = "unconfirmed";

    /** A verdict against a database. */
    record Problem(String cause, String detail) {
        ProtocolException exception() {
            return new ProtocolException(503, "the participant cannot use its database: " + detail);
        }
    }

    StoreIdentity {
        id = Objects.toString(id, "");
        server = Objects.toString(server, "");
        mark = Objects.toString(mark, "");
        detail = Objects.toString(detail, "");
    }

    static StoreIdentity of(String id) {
        return new StoreIdentity(id, 0, null, null, "", "", "", 0);
    }

    StoreIdentity marked(String cause, String why, long intact) {
        return new StoreIdentity(id, generation, deployment, region, server, cause, why, intact);
    }

    StoreIdentity on(String admitted) {
        return new StoreIdentity(id, generation, deployment, region, admitted, mark, detail, intactMillis);
    }

    /** Compares the database, which has these counts, with what it has acknowledged. Returns null if it is current. */
    Problem judge(Map<String, Long> lanes, StorePosition want) {
        if (id.isEmpty()) {
            return want.id().isEmpty() ? null
                    : new Problem(EMPTY, "its database is empty or predates its registration, but it has acknowledged transactions before");
        }
        if (!id.equals(want.id())) {
            return new Problem(FOREIGN, "its database is not the registered one; it has the id " + id);
        }
        if (mark.equals(BEHIND)) {
            return new Problem(BEHIND, detail);
        }
        if (generation < want.generation()) {
            return new Problem(BEHIND, "its database is a copy from before its last recovery");
        }
        if (generation == want.generation() && want.lanes().keySet().stream().anyMatch(lane -> lanes.getOrDefault(lane, 0L) < want.count(lane))) {
            return new Problem(BEHIND,
                    "its database lacks commits that it has acknowledged; it was restored, promoted from an asynchronous standby, or copied");
        }
        return mark.isEmpty() ? null : new Problem(mark, "its database is being recovered"); // A mark of a later release stops the database too.
    }
}
