package io.github.locksteptx.internal;

import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Set;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The application's database: its dialect, the barrier's schema in it, and its Spring transactions. */
final class Database {
    private static final int ATTEMPTS = 3;
    private static final Set<String> DEADLOCK_STATES = Set.of("40001", "40P01");

    private final JdbcTemplate jdbc;
    private final TransactionTemplate transactions;
    private final TransactionTemplate withoutTimeout;
    private final String schema;
    private final boolean postgres;

    Database(DataSource dataSource, PlatformTransactionManager manager, String schema, Duration timeout) {
        if (!schema.matches("[a-z_][a-z0-9_]{0,47}")) {
            throw new IllegalArgumentException("lockstep.participant.schema must be at most 48 lower-case letters, digits and underscores");
        }
        if (timeout.toSeconds() < 1) {
            throw new IllegalArgumentException("lockstep.participant.timeout must be at least 1s");
        }
        this.schema = schema;
        jdbc = new JdbcTemplate(dataSource);
        postgres = Boolean.TRUE.equals(jdbc.execute((ConnectionCallback<Boolean>) connection -> isPostgres(connection.getMetaData())));
        transactions = new TransactionTemplate(manager);
        // A response must follow the commit, so the barrier never joins a transaction that a servlet filter has opened.
        transactions.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        transactions.setTimeout(Math.toIntExact(timeout.toSeconds()));
        if (postgres) {
            // At a higher level, the snapshot would be older than the locks that the barrier has waited for.
            transactions.setIsolationLevel(TransactionDefinition.ISOLATION_READ_COMMITTED);
        }
        withoutTimeout = new TransactionTemplate(manager, transactions);
        withoutTimeout.setTimeout(TransactionDefinition.TIMEOUT_DEFAULT);
        withoutTimeout.executeWithoutResult(status -> {
            if (!TransactionSynchronizationManager.hasResource(dataSource)) {
                throw new IllegalStateException("The primary transaction manager does not manage the primary DataSource, "
                        + "so Lockstep's barrier would not commit together with your data");
            }
        });
    }

    private static boolean isPostgres(DatabaseMetaData metadata) throws SQLException {
        return switch (metadata.getDatabaseProductName()) {
            case "PostgreSQL" -> true;
            case "MySQL", "MariaDB" -> false;
            default -> throw new IllegalStateException("Lockstep supports PostgreSQL, MySQL and MariaDB, not " + metadata.getDatabaseProductName());
        };
    }

    JdbcTemplate jdbc() {
        return jdbc;
    }

    boolean postgres() {
        return postgres;
    }

    String schema() {
        return schema;
    }

    String table(String name) {
        return schema + "." + name;
    }

    /** Inserts a row unless its key exists, and reports whether it did. It waits for a concurrent insert of that key. */
    boolean insertIfAbsent(String table, String columns, Object... values) {
        String into = "INTO " + table(table) + " (" + columns + ") VALUES (?" + ", ?".repeat(values.length - 1) + ")";
        return jdbc.update(postgres ? "INSERT " + into + " ON CONFLICT DO NOTHING" : "INSERT IGNORE " + into, values) > 0;
    }

    /** Runs work in a new transaction, and again if the database rolled it back to resolve a deadlock. */
    <T> T inTransaction(Supplier<T> work) {
        return retryDeadlocks(transactions, work);
    }

    /** The same for migrations and failovers, which may take longer than a branch call. */
    <T> T inLongTransaction(Supplier<T> work) {
        return retryDeadlocks(withoutTimeout, work);
    }

    private static <T> T retryDeadlocks(TransactionTemplate template, Supplier<T> work) {
        for (int attempt = 1;; attempt++) {
            try {
                return template.execute(status -> work.get());
            } catch (RuntimeException e) {
                if (attempt == ATTEMPTS || !isDeadlock(e)) {
                    throw e;
                }
            }
        }
    }

    private static boolean isDeadlock(Throwable e) {
        return e != null && (e instanceof SQLException sql && DEADLOCK_STATES.contains(String.valueOf(sql.getSQLState())) || isDeadlock(e.getCause()));
    }
}
