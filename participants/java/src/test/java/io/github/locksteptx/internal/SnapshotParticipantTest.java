package io.github.locksteptx.internal;

/** The same races where a transaction's snapshot is older than the locks that it waits for. */
class SnapshotParticipantTest extends PostgresParticipantTest {
    @Override
    String isolation() {
        return "TRANSACTION_REPEATABLE_READ";
    }
}
