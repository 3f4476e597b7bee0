package io.github.locksteptx.internal;

import java.lang.reflect.Method;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.Objects;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * One attempt to commit a TCC method with its barrier row. It commits only if the method returned exactly once in that transaction,
 * whatever the aspects around it do. The transaction encloses all aspects, unless one of them may select the connection.
 */
final class Attempt implements ProxyChain.Hooks {
    private final Thread thread = Thread.currentThread();
    private final Shards shards;
    private final String name;
    private final BranchMethod method;
    private final Call call;
    private final byte[] payload;
    private final Runnable beforeCommit;
    private DataSource selectedAtStart;
    private Object[] arguments;
    private Shards.Shard shard;
    /** The barrier's connection holder, while the method may run. */
    private Object connection;
    private boolean started;
    private volatile boolean running;
    private Barrier.Entry committed;
    /** The application's exception. An aspect may translate it, but cannot suppress it. */
    private Throwable thrown;
    /** The starter's or the database's exception, which overrides whatever an aspect makes of it. */
    private Throwable fault;

    Attempt(Shards shards, Branches.Route route, Call call, byte[] payload, Runnable beforeCommit) {
        this.shards = shards;
        this.call = call;
        this.payload = payload;
        this.beforeCommit = beforeCommit;
        name = route.name();
        method = route.method();
    }

    /** Returns after the commit, and otherwise throws. */
    Barrier.Entry run() {
        try {
            if (shards.routing().dependsOnThread()) {
                selectedAtStart = shards.routing().selected();
                invoke();
            } else {
                inTransaction(this::invoke);
            }
        } catch (Throwable e) {
            thrown = e;
        }
        if (committed == null) {
            throw Failures.classify(call, fault != null ? fault : Objects.requireNonNullElseGet(thrown, this::skipped));
        }
        if (thrown != null) {
            LogFactory.getLog(Attempt.class).error("An aspect of " + method + " failed after the " + call + " had committed", thrown);
        }
        return committed;
    }

    boolean reachedDatabase() {
        return shard != null;
    }

    private ProtocolException skipped() {
        return method.violation("was skipped or moved to another thread by an aspect");
    }

    private void invoke() throws Throwable {
        arguments = method.arguments(call, payload);
        ProxyChain.invoke(method.bean(), method.method(), arguments, this);
    }

    @Override
    public boolean applyTo(Method called) {
        return !running && called.getName().equals(method.method().getName()) && called.getParameterCount() == method.method().getParameterCount();
    }

    @Override
    public void insteadOfTransaction(ProxyChain.Step rest) throws Throwable {
        requireOwnThread();
        if (shard == null && shards.routing().selected() != selectedAtStart) {
            inTransaction(rest);
        } else {
            rest.run();
        }
    }

    @Override
    public void aroundMethod(ProxyChain.Step body) throws Throwable {
        requireOwnThread();
        if (shard == null) {
            inTransaction(() -> runOnce(body));
        } else {
            runOnce(body);
        }
    }

    private void requireOwnThread() {
        if (Thread.currentThread() != thread) {
            throw skipped();
        }
    }

    private void inTransaction(ProxyChain.Step rest) throws Throwable {
        shard = shards.current();
        try {
            committed = shard.pass(shard.applicationBarrier(), call, work -> method.transaction().template().execute(status -> {
                if (!TransactionSynchronizationManager.hasResource(shards.primary())) {
                    throw method.violation("has a transaction manager that does not share its JDBC connection");
                }
                return work.get();
            }), entry -> business(entry, rest));
        } catch (RuntimeException e) {
            Throwable cause = Failures.unwrap(e);
            if (fault == null && cause != thrown) {
                fault = cause;
            }
            throw cause;
        }
    }

    private void business(Barrier.Entry entry, ProxyChain.Step rest) {
        if (call.op().equals(Call.CONFIRM) && !entry.endsOpenTry()) {
            throw new ProtocolException(500, "the " + call + " has no try in database " + shard.name()
                    + ", so nothing was run; the transaction must set try_url, and both calls must use one database");
        }
        if (!shards.keepsDatabase(shard, call)) {
            throw method.violation("was routed to another database than its try, which is still open");
        }
        connection = TransactionSynchronizationManager.getResource(shards.primary());
        try {
            rest.run();
        } catch (Throwable e) {
            thrown = e;
        }
        connection = null;
        if (fault != null || thrown != null) {
            throw new UndeclaredThrowableException(fault != null ? fault : thrown);
        }
        if (!started) {
            throw skipped();
        }
        if (call.op().equals(Call.TRY)) {
            shard.applicationBarrier().openTries().add(call, name, payload);
        }
        beforeCommit.run();
    }

    private void runOnce(ProxyChain.Step body) throws Throwable {
        if (started || connection == null) {
            // A retry in the same transaction would add to the first run's changes.
            throw thrown != null ? thrown : method.violation("was called twice by an aspect");
        }
        started = true;
        if (TransactionSynchronizationManager.getResource(shards.primary()) != connection) {
            fault = method.violation("was moved out of the barrier's transaction by an aspect");
            throw fault;
        }
        TransactionWatch watch = new TransactionWatch(method, shards, shard);
        running = true;
        try {
            if (call.op().equals(Call.TRY)) {
                method.validate(arguments);
            }
            watch.run(body);
        } catch (Throwable e) {
            thrown = e;
        }
        running = false;
        try {
            watch.verify(thrown == null);
        } catch (RuntimeException e) {
            fault = e;
            throw e;
        }
        if (thrown != null) {
            throw thrown;
        }
    }
}
