package io.github.locksteptx.internal;

import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.core.Ordered;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.MatchAlwaysTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.ResourceHolderSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Runs a TCC method in the open transaction, and observes the code that it calls, which no startup check can see.
 * Spring silently ignores an isolation level or a routing key inside a transaction. It does consult the transaction's
 * resource holders for every statement, so this class wraps them while the method runs.
 */
final class TransactionWatch extends TransactionAspectSupport implements TransactionSynchronization {
    /** What JdbcTemplate, JPA and MyBatis ask a holder before a statement. */
    private static final Set<String> USES = Set.of("getConnection", "getEntityManager", "getSession", "hasTimeout");
    private static final int FRAMES = 16;

    private final BranchMethod method;
    private final Shards shards;
    private final Shards.Shard shard;
    private boolean watching;
    private boolean rerouted;
    private boolean programmatic;
    private boolean suspended;
    private ProtocolException separateTransaction;
    private int isolation = TransactionDefinition.ISOLATION_DEFAULT;

    /** The transaction must be repeated at the level that a called method declares. */
    static final class IsolationRaised extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    TransactionWatch(BranchMethod method, Shards shards, Shards.Shard shard) {
        this.method = method;
        this.shards = shards;
        this.shard = shard;
        setTransactionManager(method.transaction().manager());
        setTransactionAttributeSource(new MatchAlwaysTransactionAttributeSource());
    }

    void run(ProxyChain.Step body) throws Throwable {
        Map<Object, Object> holders = new HashMap<>(TransactionSynchronizationManager.getResourceMap());
        holders.values().removeIf(holder -> !(holder instanceof ResourceHolderSupport) || Modifier.isFinal(holder.getClass().getModifiers()));
        if (TransactionSynchronizationManager.isSynchronizationActive()) {
            TransactionSynchronizationManager.registerSynchronization(this);
        }
        try {
            holders.forEach((key, holder) -> rebind(key, observed(holder)));
            // This joins the transaction, so that currentTransactionStatus works in the method.
            invokeWithinTransaction(method.method(), null, () -> {
                watching = true;
                body.run();
                return null;
            });
        } finally {
            watching = false;
            holders.forEach(TransactionWatch::rebind);
        }
        if (TransactionSynchronizationManager.getResourceMap().values().stream().filter(ConnectionHolder.class::isInstance).count() > 1) {
            method.warnOnce("uses a second DataSource. The barrier does not protect changes there");
        }
    }

    private static void rebind(Object key, Object holder) {
        TransactionSynchronizationManager.unbindResourceIfPossible(key);
        TransactionSynchronizationManager.bindResource(key, holder);
    }

    private Object observed(Object holder) {
        ProxyFactory factory = new ProxyFactory(holder);
        factory.setProxyTargetClass(true);
        factory.addAdvice((MethodInterceptor) invocation -> {
            if (watching) {
                observe(invocation.getMethod().getName());
            }
            return invocation.proceed();
        });
        return factory.getProxy(holder.getClass().getClassLoader());
    }

    private void observe(String use) {
        rerouted |= USES.contains(use) && shards.selectsOtherThan(shard);
        programmatic |= use.equals("isTransactionActive") && joinsProgrammatically();
        TransactionInfo caller = currentTransactionInfo();
        if (caller != null && caller.hasTransaction() && !caller.getTransactionStatus().isNewTransaction()) {
            isolation = Math.max(isolation, caller.getTransactionAttribute().getIsolationLevel());
        }
    }

    /** Reports whether the manager's getTransaction was called by other code than the interceptor of @Transactional. */
    private static boolean joinsProgrammatically() {
        return StackWalker.getInstance().walk(frames -> frames.limit(FRAMES).map(StackWalker.StackFrame::getMethodName)
                .dropWhile(name -> !name.equals("getTransaction")).dropWhile(name -> name.equals("getTransaction"))
                .findFirst().filter(caller -> !caller.equals("createTransactionIfNecessary")).isPresent());
    }

    /** Spring calls this before REQUIRES_NEW, NOT_SUPPORTED and another manager's transaction. */
    @Override
    public void suspend() {
        if (!watching) {
            return;
        }
        suspended = true;
        String problem = "calls code that leaves its transaction. The barrier does not protect that work, so a repeated call repeats it";
        if (method.checks() == Checks.STRICT) {
            separateTransaction = method.violation(problem);
            throw separateTransaction;
        }
        method.warnOnce(problem + ". Set lockstep.participant.checks=strict to reject such calls");
    }

    /** First, so that no other synchronization is left suspended if this one throws. */
    @Override
    public int getOrder() {
        return Ordered.HIGHEST_PRECEDENCE;
    }

    /** Throws if the method's result, including a refusal, is invalid. */
    void verify(boolean returned) {
        if (rerouted) {
            throw method.violation("selected another database after its transaction began in " + shard.name()
                    + "; set the routing key in an aspect around the TCC method");
        }
        if (separateTransaction != null) {
            throw separateTransaction;
        }
        // Spring does not reveal the level that a TransactionTemplate asks for. Only the highest is certain to satisfy it.
        // A repeat would also repeat a separate transaction, which is the usual purpose of a template, so that case is left alone.
        if (programmatic && !suspended && !method.transaction().declaresIsolation()) {
            method.warnOnce("starts a transaction programmatically, so it runs as SERIALIZABLE. To choose a level, declare it with @Transactional");
            isolation = TransactionDefinition.ISOLATION_SERIALIZABLE;
        }
        if (returned && isolation != TransactionDefinition.ISOLATION_DEFAULT
                && isolation > new JdbcTemplate(shards.primary()).execute((ConnectionCallback<Integer>) Connection::getTransactionIsolation)) {
            method.transaction().raiseIsolation(isolation);
            throw new IsolationRaised();
        }
    }
}
