package io.github.locksteptx.client;

/** The coordinator rejected the request, and this call changed nothing. An earlier call with the same key is unaffected. */
public final class RequestRejectedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final String code;

    RequestRejectedException(String code, String message) {
        super((message.startsWith(code) ? "" : code + ": ") + message + (code.equals("unauthenticated") ? "; set lockstep.client.token or ssl-bundle" : ""));
        this.code = code;
    }

    /** The native API's error code, such as {@code invalid_argument} or {@code already_exists}. */
    public String code() {
        return code;
    }
}
