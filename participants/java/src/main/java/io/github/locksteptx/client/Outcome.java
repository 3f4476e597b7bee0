package io.github.locksteptx.client;

import java.util.Optional;

/**
 * A transaction's state.
 *
 * @param reason why it was aborted, or empty
 */
public record Outcome(String gid, Phase phase, String reason) {
    /** The phases of the native API. */
    public enum Phase { PREPARED, RUNNING, COMMITTING, ABORTING, COMMITTED, ABORTED }

    /** The decision is commit. It is durable and final, even if confirms are still running. */
    public boolean committed() {
        return phase == Phase.COMMITTING || phase == Phase.COMMITTED;
    }

    /** The decision is abort. It is durable and final, even if cancels are still running. */
    public boolean aborted() {
        return phase == Phase.ABORTING || phase == Phase.ABORTED;
    }

    /** The refusal that aborted the transaction. It is empty after a commit, a timeout or an operator's abort. */
    public Optional<Refusal> refusal() {
        return aborted() ? Refusal.parse(reason) : Optional.empty();
    }
}
