package io.github.locksteptx.internal;

import io.github.locksteptx.participant.OngoingException;
import io.github.locksteptx.participant.RefusedException;
import java.util.Map;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** The status and message of a response. */
record Reply(int status, String message) {
    static final Reply SUCCESS = new Reply(200, "");

    private static final Log LOG = LogFactory.getLog(Reply.class);

    /** Only an explicit refusal becomes 409. Any other exception leaves the outcome unknown. */
    static Reply of(RuntimeException e) {
        int status = 500;
        if (e instanceof ProtocolException protocol) {
            status = protocol.status();
        } else if (e instanceof RefusedException) {
            status = 409;
        } else if (e instanceof OngoingException) {
            status = 425;
        }
        if (status == 500) {
            LOG.error("A Lockstep call failed", e);
        }
        return new Reply(status, e.getMessage() == null ? e.toString() : e.getMessage());
    }

    Map<String, String> body() {
        return status == 200 ? Map.of("dtm_result", "SUCCESS") : Map.of("message", message, "dtm_result", switch (status) {
            case 409 -> "FAILURE";
            case 412 -> "STALE";
            case 421 -> "MOVED";
            case 422 -> "NOT_TRIED";
            case 425 -> "ONGOING";
            default -> "ERROR";
        });
    }
}
