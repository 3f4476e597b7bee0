package io.github.locksteptx.internal;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.SQLWarning;
import java.sql.Statement;
import java.util.UUID;
import org.apache.commons.logging.LogFactory;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Protects one transaction against the death of this host, and against a commit that the synchronous standby lacks. */
final class TransactionGuard implements TransactionSynchronization {
    /** These apply to a transaction without a timeout: a migration or a failover. */
    private static final int IDLE_SECONDS = 20;
    private static final int LOCK_SECONDS = 3600;
    private static final String WARNING = "01000";

    private final boolean postgres;
    private final Connection connection;

    private TransactionGuard(boolean postgres, Connection connection) {
        this.postgres = postgres;
        this.connection = connection;
    }

    /** Makes the server end the current transaction, and free its locks, soon after its timeout. Call it before the first lock. */
    static void install(Database db) {
        install(db, Long.MAX_VALUE);
    }

    /** The same, with a shorter limit for each wait for a lock. */
    static void install(Database db, long lockMillisMax) {
        if (!(TransactionSynchronizationManager.getResource(db.jdbc().getDataSource()) instanceof ConnectionHolder holder)) {
            throw new IllegalStateException("the barrier requires a transaction");
        }
        int idle = holder.hasTimeout() ? holder.getTimeToLiveInSeconds() + 2 : IDLE_SECONDS;
        long lockMillis = Math.min(lockMillisMax, 1000L * (holder.hasTimeout() ? idle : LOCK_SECONDS));
        boolean synchronizes = TransactionSynchronizationManager.isSynchronizationActive();
        if (synchronizes && TransactionSynchronizationManager.getSynchronizations().stream().anyMatch(TransactionGuard.class::isInstance)) {
            return;
        }
        if (db.postgres()) {
            db.jdbc().execute("SET LOCAL idle_in_transaction_session_timeout = '" + idle + "s'; SET LOCAL lock_timeout = '" + lockMillis + "ms';"
                    + " SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'");
        } else if (synchronizes) { // MySQL's settings outlast the transaction, so afterCompletion must restore them.
            long lockSeconds = lockMillis <= LockWaits.BRIEF_MILLIS ? 0 : (lockMillis + 999) / 1000;
            db.jdbc().execute("SET @lockstep_idle = @@SESSION.wait_timeout, @lockstep_wait = @@SESSION.innodb_lock_wait_timeout,"
                    + " SESSION wait_timeout = " + idle + ", SESSION innodb_lock_wait_timeout = " + lockSeconds);
        }
        if (synchronizes) {
            TransactionSynchronizationManager.registerSynchronization(new TransactionGuard(db.postgres(), holder.getConnection()));
        }
    }

    /**
     * Makes the commit wait for the standby although the transaction changes nothing. A repeat may have found a row whose own commit
     * stopped waiting. The log is replicated in order, so a standby that has this commit has that row too.
     */
    static void awaitStandby(Database db) {
        if (db.postgres()) { // A row lock is logged. This one conflicts with no update of the row.
            db.jdbc().queryForList("SELECT 1 FROM " + db.table("lockstep_fence") + " LIMIT 1 FOR KEY SHARE");
            return;
        }
        String gid = "standby-" + UUID.randomUUID();
        db.jdbc().update("INSERT INTO " + db.table("barrier") + " (gid, branch_id, op, barrier_id) VALUES (?, '', '', '')", gid);
        db.jdbc().update("DELETE FROM " + db.table("barrier") + " WHERE gid = ? AND branch_id = '' AND op = '' AND barrier_id = ''", gid);
    }

    @Override
    public void beforeCommit(boolean readOnly) {
        try {
            connection.clearWarnings();
        } catch (SQLException e) {
            throw new IllegalStateException("the connection failed before the commit", e);
        }
    }

    /** PostgreSQL only warns if its wait for the standby is cancelled. A repeat is harmless after any other warning. */
    @Override
    public void afterCommit() {
        try {
            for (SQLWarning warning = postgres ? connection.getWarnings() : null; warning != null; warning = warning.getNextWarning()) {
                if (WARNING.equals(warning.getSQLState())) {
                    throw new ProtocolException(503, "the synchronous standby may lack the commit (" + warning.getMessage() + "); repeat the call");
                }
            }
        } catch (SQLException e) {
            throw new IllegalStateException("the commit's warnings cannot be read", e);
        }
    }

    @Override
    public void afterCompletion(int status) {
        if (postgres) {
            return;
        }
        try (Statement statement = connection.createStatement()) {
            statement.execute("SET SESSION wait_timeout = @lockstep_idle, SESSION innodb_lock_wait_timeout = @lockstep_wait");
        } catch (SQLException e) {
            LogFactory.getLog(TransactionGuard.class).warn("The session's timeouts were not restored; its connection is probably broken", e);
        }
    }
}
