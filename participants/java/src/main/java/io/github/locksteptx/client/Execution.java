package io.github.locksteptx.client;

import java.util.List;

/** A transaction's decision, with its branches and messages at the time of the response. */
public record Execution(Outcome outcome, List<BranchResult> branches) {
    public Execution {
        branches = List.copyOf(branches);
    }
}
