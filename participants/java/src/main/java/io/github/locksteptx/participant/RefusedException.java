package io.github.locksteptx.participant;

/** A business refusal of a try, such as insufficient funds. Lockstep aborts the transaction. Never throw it for a timeout. */
public class RefusedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final String refusalCode;

    public RefusedException(String reason) {
        this("", reason);
    }

    /** The client reads the code, such as {@code insufficient_funds}, from its outcome. It has at most 64 letters, digits and {@code _.-}. */
    public RefusedException(String code, String reason) {
        super(reason);
        if (code == null || !code.matches("[A-Za-z0-9_.-]{0,64}")) {
            throw new IllegalArgumentException("A refusal code has at most 64 letters, digits, underscores, dots and hyphens, unlike " + code);
        }
        refusalCode = code;
    }

    /** The code, or an empty string. */
    public String refusalCode() {
        return refusalCode;
    }
}
