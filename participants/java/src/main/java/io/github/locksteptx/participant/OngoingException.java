package io.github.locksteptx.participant;

/** The result is not known yet. The local transaction rolls back, and Lockstep calls again later. */
public class OngoingException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    public OngoingException(String reason) {
        super(reason);
    }
}
