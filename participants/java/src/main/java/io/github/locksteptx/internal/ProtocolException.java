package io.github.locksteptx.internal;

/** A request that the participant protocol answers with an error status. */
final class ProtocolException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final int status;

    ProtocolException(int status, String message) {
        super(message);
        this.status = status;
    }

    static ProtocolException invalid(String field, String problem) {
        return new ProtocolException(400, field + ": " + problem);
    }

    int status() {
        return status;
    }
}
