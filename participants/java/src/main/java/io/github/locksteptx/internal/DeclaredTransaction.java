package io.github.locksteptx.internal;

import java.lang.reflect.Method;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.interceptor.NoRollbackRuleAttribute;
import org.springframework.transaction.interceptor.RuleBasedTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** The transaction settings of a TCC method, as Spring's own interceptors resolve them. */
final class DeclaredTransaction {
    private static final Set<Integer> DETACHED = Set.of(TransactionDefinition.PROPAGATION_REQUIRES_NEW,
            TransactionDefinition.PROPAGATION_NOT_SUPPORTED, TransactionDefinition.PROPAGATION_NEVER);
    private static final List<String> TENANCY = List.of("hibernate.multi_tenant_connection_provider", "hibernate.tenant_identifier_resolver");

    private final String subject;
    private final String name;
    private final Class<?> type;
    private final ParticipantProperties settings;
    private final Map<TransactionInterceptor, TransactionAttribute> declarations = new LinkedHashMap<>();
    private final AtomicInteger isolation = new AtomicInteger(TransactionDefinition.ISOLATION_DEFAULT);
    private PlatformTransactionManager manager;

    DeclaredTransaction(BeanFactory beans, Class<?> type, Method method, List<Object> advice, ParticipantProperties settings) {
        this.type = type;
        this.settings = settings;
        name = ClassUtils.getQualifiedMethodName(method, type);
        subject = "The TCC method " + name;
        advice.stream().filter(TransactionInterceptor.class::isInstance).forEach(found -> read((TransactionInterceptor) found, method));
        if (declarations.isEmpty()) {
            // Annotations also count without a proxy, as with AspectJ weaving. The bean's class also covers inherited methods.
            TransactionInterceptor annotations = new TransactionInterceptor();
            annotations.setTransactionAttributeSource(new AnnotationTransactionAttributeSource() {
                private static final long serialVersionUID = 1L;

                @Override
                protected TransactionAttribute findTransactionAttribute(Class<?> declaring) {
                    return super.findTransactionAttribute(type);
                }
            });
            annotations.setBeanFactory(beans);
            read(annotations, method);
        }
    }

    private void read(TransactionInterceptor interceptor, Method method) {
        TransactionAttribute declared = interceptor.getTransactionAttributeSource().getTransactionAttribute(method, type);
        if (declared == null) {
            return;
        }
        if (DETACHED.contains(declared.getPropagationBehavior())) {
            throw new IllegalStateException(subject + " must join the barrier's transaction; remove its @Transactional propagation");
        }
        if (declared.isReadOnly()) {
            settings.checks().refuseUnlessLenient(subject + " is declared read-only, but its transaction must write the barrier row");
        }
        if (declared instanceof RuleBasedTransactionAttribute rules && rules.getRollbackRules().stream().anyMatch(NoRollbackRuleAttribute.class::isInstance)) {
            settings.checks().refuseUnlessLenient(subject + " declares a no-rollback rule, but every exception rolls it back");
        }
        if (declared.getIsolationLevel() != TransactionDefinition.ISOLATION_DEFAULT) {
            raiseIsolation(declared.getIsolationLevel());
        }
        declarations.put(interceptor, declared);
    }

    /** Finds the transaction manager, and checks that it commits the barrier together with the method. Call it once, at startup. */
    void bind(BeanFactory beans, Shards shards) {
        try {
            List<Object> managers = declarations.keySet().stream().map(this::managerOf).distinct().toList();
            if (managers.size() > 1) {
                throw new IllegalStateException("it has several transaction managers");
            }
            manager = managers.isEmpty() ? beans.getBean(PlatformTransactionManager.class) : (PlatformTransactionManager) managers.get(0);
            // A router may have no connection outside a call, so its manager is inspected instead of tried.
            if (!shards.routing().dependsOnThread() || Getters.call(ProxyChain.target(manager), "getDataSource") != shards.primary()) {
                template().executeWithoutResult(status -> {
                    if (!TransactionSynchronizationManager.hasResource(shards.primary())
                            || TransactionSynchronizationManager.getResourceMap().values().stream().filter(ConnectionHolder.class::isInstance).count() > 1) {
                        throw new IllegalStateException("its transaction manager does not manage the primary DataSource, or manages others too");
                    }
                });
            }
        } catch (RuntimeException e) {
            throw new IllegalStateException(subject + " cannot commit together with Lockstep's barrier: " + e.getMessage(), e);
        }
        if (Getters.call(Getters.call(ProxyChain.target(manager), "getEntityManagerFactory"), "getProperties") instanceof Map<?, ?> jpa
                && TENANCY.stream().anyMatch(jpa::containsKey)) {
            settings.checks().refuseUnlessLenient(subject + " uses Hibernate's multi-tenancy, so its session may open before an aspect selects the tenant");
        }
    }

    /** Spring's protected lookup covers qualifiers on the method and the class, and TransactionManagementConfigurer. */
    private Object managerOf(TransactionInterceptor interceptor) {
        Method lookup = ReflectionUtils.findMethod(TransactionAspectSupport.class, "determineTransactionManager", TransactionAttribute.class, Class.class);
        ReflectionUtils.makeAccessible(lookup);
        return ReflectionUtils.invokeMethod(lookup, interceptor, declarations.get(interceptor), type);
    }

    /** JDBC numbers the levels in order of strength. The barrier must not read uncommitted rows. */
    void raiseIsolation(int level) {
        isolation.accumulateAndGet(Math.max(level, TransactionDefinition.ISOLATION_READ_COMMITTED), Math::max);
    }

    boolean declaresIsolation() {
        return declarations.values().stream().anyMatch(declared -> declared.getIsolationLevel() != TransactionDefinition.ISOLATION_DEFAULT);
    }

    PlatformTransactionManager manager() {
        return manager;
    }

    TransactionTemplate template() {
        TransactionTemplate template = new TransactionTemplate(manager);
        template.setName(name);
        // A response must follow the commit, so the barrier never joins a transaction that a servlet filter has opened.
        template.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        template.setIsolationLevel(isolation.get());
        template.setTimeout(declarations.values().stream().mapToInt(TransactionAttribute::getTimeout).filter(seconds -> seconds >= 0).min()
                .orElse(Math.toIntExact(settings.timeout().toSeconds())));
        return template;
    }
}
