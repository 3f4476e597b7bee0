package io.github.locksteptx.internal;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.Advisor;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.transaction.interceptor.TransactionInterceptor;

/** Reads and copies the Spring proxies around a bean. The application's own proxies are never changed. */
final class ProxyChain {
    /** The rest of a call. */
    interface Step {
        void run() throws Throwable;
    }

    /** The two points at which the starter takes part in a proxied call. */
    interface Hooks {
        boolean applyTo(Method method);

        void insteadOfTransaction(Step rest) throws Throwable;

        void aroundMethod(Step method) throws Throwable;
    }

    private ProxyChain() { }

    static Object target(Object bean) {
        return bean instanceof Advised proxy && next(proxy) != null ? target(next(proxy)) : bean;
    }

    private static Object next(Advised proxy) {
        try {
            Object target = proxy.getTargetSource().getTarget();
            if (target != null) {
                proxy.getTargetSource().releaseTarget(target);
            }
            return target;
        } catch (Exception e) {
            throw new IllegalStateException("the target of a proxy is unavailable: " + e.getMessage(), e);
        }
    }

    /** Lists the advice that may apply to a method, outermost first. */
    static List<Object> advice(Object bean, Method method, Class<?> type) {
        List<Object> found = new ArrayList<>();
        for (Object layer = bean; layer instanceof Advised proxy; layer = next(proxy)) {
            Method exposed = AopUtils.selectInvocableMethod(method, layer.getClass());
            for (Advisor advisor : proxy.getAdvisors()) {
                if (!(advisor instanceof PointcutAdvisor at)
                        || at.getPointcut().getClassFilter().matches(type) && at.getPointcut().getMethodMatcher().matches(exposed, type)) {
                    found.add(advisor.getAdvice());
                }
            }
        }
        return found;
    }

    /** Calls the method through copies of its proxies. The hooks belong to the copies, so they also apply if an aspect changes threads. */
    static void invoke(Object bean, Method method, Object[] arguments, Hooks hooks) throws Throwable {
        if (!(bean instanceof Advised)) {
            hooks.aroundMethod(() -> call(bean, method, arguments));
            return;
        }
        List<Step> releases = new ArrayList<>();
        try {
            call(copy((Advised) bean, hooks, releases), method, arguments);
        } finally {
            for (Step release : releases) {
                release.run();
            }
        }
    }

    private static void call(Object target, Method method, Object[] arguments) throws Throwable {
        AopUtils.invokeJoinpointUsingReflection(target, AopUtils.selectInvocableMethod(method, target.getClass()), arguments);
    }

    private static Object copy(Advised proxy, Hooks hooks, List<Step> releases) throws Exception {
        Object target = proxy.getTargetSource().getTarget();
        releases.add(() -> proxy.getTargetSource().releaseTarget(target));
        ProxyFactory factory = new ProxyFactory(proxy.getProxiedInterfaces());
        factory.setProxyTargetClass(proxy.isProxyTargetClass());
        factory.setExposeProxy(proxy.isExposeProxy());
        factory.setPreFiltered(proxy.isPreFiltered());
        factory.setTarget(target instanceof Advised inner ? copy(inner, hooks, releases) : target);
        for (Advisor advisor : proxy.getAdvisors()) {
            if (advisor instanceof PointcutAdvisor at && advisor.getAdvice() instanceof TransactionInterceptor original) {
                factory.addAdvisor(new DefaultPointcutAdvisor(at.getPointcut(), replace(original, hooks)));
            } else {
                factory.addAdvisor(advisor);
            }
        }
        if (!(target instanceof Advised)) {
            factory.addAdvice(innermost(hooks));
        }
        return factory.getProxy(proxy.getClass().getClassLoader());
    }

    private static MethodInterceptor replace(TransactionInterceptor original, Hooks hooks) {
        return invocation -> {
            if (!hooks.applyTo(invocation.getMethod())) {
                return original.invoke(invocation);
            }
            hooks.insteadOfTransaction(invocation::proceed);
            return null;
        };
    }

    private static MethodInterceptor innermost(Hooks hooks) {
        return invocation -> {
            if (!hooks.applyTo(invocation.getMethod())) {
                return invocation.proceed();
            }
            hooks.aroundMethod(invocation::proceed);
            return null;
        };
    }
}
