package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.locksteptx.participant.OngoingException;
import io.github.locksteptx.participant.RefusedException;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** A response. Only a refusal has a code and a branch id. */
record Reply(int status, String message, String code, String branchId) {
    static final Reply SUCCESS = new Reply(200, "");

    private static final Log LOG = LogFactory.getLog(Reply.class);

    Reply(int status, String message) {
        this(status, message, "", "");
    }

    /** Only an explicit refusal becomes 409. Any other exception leaves the outcome unknown. */
    static int status(RuntimeException e) {
        if (e instanceof ProtocolException protocol) {
            return protocol.status();
        }
        if (e instanceof RefusedException) {
            return 409;
        }
        return e instanceof OngoingException ? 425 : 500;
    }

    static Reply of(RuntimeException e, String branchId) {
        int status = status(e);
        if (status == 500) {
            LOG.error("A Lockstep call failed", e);
        }
        return new Reply(status, e.getMessage() == null ? e.toString() : e.getMessage(),
                e instanceof RefusedException refused ? refused.refusalCode() : "", status == 409 ? branchId : "");
    }

    /** The message comes last, because the coordinator keeps only the first 256 bytes. */
    JsonNode body() {
        var body = Json.PROTOCOL.createObjectNode().put("dtm_result", switch (status) {
            case 200 -> "SUCCESS";
            case 409 -> "FAILURE";
            case 412 -> "STALE";
            case 421 -> "MOVED";
            case 422 -> "NOT_TRIED";
            case 425 -> "ONGOING";
            default -> "ERROR";
        });
        if (!code.isEmpty()) {
            body.put("code", code);
        }
        if (!branchId.isEmpty()) {
            body.put("branch", branchId);
        }
        return status == 200 ? body : body.put("message", message);
    }
}
