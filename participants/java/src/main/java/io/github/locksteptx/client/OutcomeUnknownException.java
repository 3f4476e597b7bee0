package io.github.locksteptx.client;

/** No coordinator gave a final answer. The transaction may have committed or may still commit: repeat it with the same key. */
public final class OutcomeUnknownException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    OutcomeUnknownException(Exception cause) {
        super("The outcome is unknown; repeat the same request. Last error: " + cause, cause);
    }
}
