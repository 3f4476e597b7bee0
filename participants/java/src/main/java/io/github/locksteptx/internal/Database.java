package io.github.locksteptx.internal;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A database: its dialect, the barrier's schema in it, and transactions for the starter's own work. */
final class Database {
    private static final int ATTEMPTS = 8;
    private static final Set<String> DEADLOCK_STATES = Set.of("40001", "40P01");

    private final JdbcTemplate jdbc;
    private final JdbcTemplate reader;
    private final TransactionTemplate transactions;
    private final TransactionTemplate withoutTimeout;
    private final String schema;
    private final boolean postgres;
    private final int defaultIsolation;

    Database(DataSource dataSource, String schema, Duration timeout) {
        if (!schema.matches("[a-z_][a-z0-9_]{0,47}")) {
            throw new IllegalArgumentException("lockstep.participant.schema must be at most 48 lower-case letters, digits and underscores");
        }
        if (timeout.toSeconds() < 1) {
            throw new IllegalArgumentException("lockstep.participant.timeout must be at least 1s");
        }
        this.schema = schema;
        jdbc = new JdbcTemplate(dataSource);
        postgres = Boolean.TRUE.equals(jdbc.execute((ConnectionCallback<Boolean>) connection -> isPostgres(connection.getMetaData())));
        defaultIsolation = jdbc.execute((ConnectionCallback<Integer>) Connection::getTransactionIsolation);
        reader = new JdbcTemplate(dataSource);
        reader.setQueryTimeout(Math.toIntExact(timeout.toSeconds()));
        PlatformTransactionManager manager = new JdbcTransactionManager(dataSource);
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
    }

    private Database(Database direct, DataSource router) {
        jdbc = new JdbcTemplate(router);
        reader = direct.reader;
        defaultIsolation = direct.defaultIsolation;
        transactions = direct.transactions;
        withoutTimeout = direct.withoutTimeout;
        schema = direct.schema;
        postgres = direct.postgres;
    }

    /** Returns a view whose statements join the application's transaction on a router. Do not start transactions with it. */
    Database through(DataSource router) {
        return new Database(this, router);
    }

    boolean readOnly() {
        return !jdbc.queryForObject(postgres ? "SHOW transaction_read_only" : "SELECT @@read_only", String.class).matches("(?i)0|off");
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
        return retryConflicts(() -> transactions.execute(status -> guarded(work)));
    }

    /** Runs work in a new transaction, once. The work must install its own {@link TransactionGuard}. */
    <T> T inOneTransaction(Supplier<T> work) {
        return transactions.execute(status -> work.get());
    }

    /** Runs a query outside any transaction that the thread has open, whose snapshot may be old. */
    <T> T readLatest(Function<JdbcTemplate, T> query) {
        return TransactionSynchronizationManager.isSynchronizationActive() ? inOneTransaction(() -> query.apply(reader)) : query.apply(reader);
    }

    boolean inSerializableTransaction() {
        Integer declared = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        return (declared == null ? defaultIsolation : declared) == Connection.TRANSACTION_SERIALIZABLE;
    }

    /** The same as {@link #inTransaction} for migrations and failovers, which may take longer than a branch call. */
    <T> T inLongTransaction(Supplier<T> work) {
        return retryConflicts(() -> withoutTimeout.execute(status -> guarded(work)));
    }

    private <T> T guarded(Supplier<T> work) {
        TransactionGuard.install(this);
        return work.get();
    }

    /** Repeats a transaction after a deadlock or a serialization failure. */
    static <T> T retryConflicts(Supplier<T> transaction) {
        for (int attempt = 1;; attempt++) {
            try {
                return transaction.get();
            } catch (RuntimeException e) {
                if (attempt == ATTEMPTS || Failures.causes(e).stream().noneMatch(Database::isConflict)) {
                    throw e;
                }
                LockSupport.parkNanos(ThreadLocalRandom.current().nextLong(TimeUnit.MILLISECONDS.toNanos(1L << attempt)));
            }
        }
    }

    /** Reports whether a failed transaction has certainly not committed. */
    static boolean rolledBack(RuntimeException e) {
        return Failures.causes(e).stream().anyMatch(cause -> isConflict(cause) || LockWaits.isTimeout(cause));
    }

    private static boolean isConflict(Throwable e) {
        return e instanceof TransactionWatch.IsolationRaised || e instanceof LockWaits.Again
                || e instanceof SQLException sql && DEADLOCK_STATES.contains(String.valueOf(sql.getSQLState()));
    }
}
