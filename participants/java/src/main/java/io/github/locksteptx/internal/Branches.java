package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.locksteptx.participant.TccCancel;
import io.github.locksteptx.participant.TccConfirm;
import io.github.locksteptx.participant.TccTry;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.HashMap;
import java.util.Map;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.BeansException;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils.MethodFilter;

/** Finds the application's annotated methods. */
final class Branches {
    private static final Map<String, Class<? extends Annotation>> ANNOTATIONS =
            Map.of(Call.TRY, TccTry.class, Call.CONFIRM, TccConfirm.class, Call.CANCEL, TccCancel.class);

    record Route(String name, String op, BranchMethod method) { }

    private Branches() { }

    static String path(String name, String op) {
        return "/" + name + "/" + op;
    }

    /** Returns the routes by path. It throws unless every branch has exactly one method for each operation. */
    static Map<String, Route> scan(ConfigurableListableBeanFactory beans, ObjectMapper mapper, ParticipantProperties settings) {
        Map<String, Route> routes = new HashMap<>();
        for (String bean : beans.getBeanNamesForType(Object.class)) {
            Class<?> target = AutoProxyUtils.determineTargetClass(beans, bean);
            if (target == null || ScopedProxyUtils.isScopedTarget(bean) || target.getName().startsWith("org.springframework.")) {
                continue;
            }
            Class<?> type = ClassUtils.getUserClass(settings.configured() ? implementation(beans, bean, target) : target);
            ANNOTATIONS.forEach((op, annotation) -> {
                MethodFilter annotated = method -> AnnotationUtils.findAnnotation(method, annotation) != null;
                for (Method method : MethodIntrospector.selectMethods(type, annotated)) {
                    String name = (String) AnnotationUtils.getValue(AnnotationUtils.findAnnotation(method, annotation));
                    if (!ClassUtils.isPresent("org.springframework.jdbc.core.JdbcTemplate", beans.getBeanClassLoader())) {
                        throw new IllegalStateException("TCC methods require a database; add spring-boot-starter-jdbc or spring-boot-starter-data-jpa");
                    }
                    add(routes, new Route(name, op, new BranchMethod(beans, bean, type, method, mapper, settings)));
                }
            });
        }
        routes.values().forEach(route -> ANNOTATIONS.forEach((op, annotation) -> {
            if (!routes.containsKey(path(route.name(), op))) {
                throw new IllegalStateException("The branch " + route.name() + " has no @" + annotation.getSimpleName() + " method");
            }
        }));
        return Map.copyOf(routes);
    }

    /** A JDK proxy or a factory's return type can hide the annotated class, so this creates such beans even if they are lazy. */
    private static Class<?> implementation(ConfigurableListableBeanFactory beans, String bean, Class<?> declared) {
        if (!Modifier.isAbstract(declared.getModifiers()) && declared != Object.class && !Proxy.isProxyClass(declared)) {
            return declared;
        }
        try {
            return ProxyChain.target(beans.getBean(bean)).getClass();
        } catch (BeansException | IllegalStateException e) {
            LogFactory.getLog(Branches.class).info("Only the declared type of bean " + bean + " is searched for TCC methods: " + e.getMessage());
            return declared;
        }
    }

    private static void add(Map<String, Route> routes, Route route) {
        if (route.name().length() > 128 || !route.name().matches("(?!lockstep(/|$))[a-z][a-z0-9-]*(/[a-z][a-z0-9-]*)*")) {
            throw new IllegalStateException("The branch name of " + route.method()
                    + " must be at most 128 lower-case letters, digits, hyphens and slashes, and not lockstep");
        }
        String path = path(route.name(), route.op());
        Route other = routes.put(path, route);
        if (other != null) {
            throw new IllegalStateException(path + " is served by both " + other.method() + " and " + route.method());
        }
    }
}
