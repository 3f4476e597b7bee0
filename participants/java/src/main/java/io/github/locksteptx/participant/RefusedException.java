package io.github.locksteptx.participant;

/** A business refusal of a try, such as insufficient funds. Lockstep aborts the transaction. Never throw it for a timeout. */
public class RefusedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    public RefusedException(String reason) {
        super(reason);
    }
}
