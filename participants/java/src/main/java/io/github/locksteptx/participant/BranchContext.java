package io.github.locksteptx.participant;

/** Identifies a branch. Its try, confirm and cancel get equal values. */
public record BranchContext(String gid, String branchId) { }
