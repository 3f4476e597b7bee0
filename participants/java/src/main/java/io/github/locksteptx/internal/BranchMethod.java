package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.locksteptx.participant.BranchContext;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.interceptor.AsyncExecutionInterceptor;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.BeansException;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.scheduling.annotation.Async;
import org.springframework.util.ClassUtils;

/** An annotated try, confirm or cancel method. */
final class BranchMethod {
    private final Supplier<Object> bean;
    private final String name;
    private final Checks checks;
    private final DeclaredTransaction transaction;
    private final Consumer<Object[]> constraints;
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();
    private final Method method;
    private final ObjectMapper mapper;
    /** Null if the method takes no payload. */
    private final JavaType payloadType;

    BranchMethod(BeanFactory beans, String beanName, Class<?> type, Method method, ObjectMapper mapper, ParticipantProperties settings) {
        bean = () -> beans.getBean(beanName);
        name = ClassUtils.getQualifiedMethodName(method, type);
        checks = settings.checks();
        this.method = method;
        this.mapper = mapper;
        int modifiers = method.getModifiers();
        require(Modifier.isPublic(modifiers) && !Modifier.isStatic(modifiers) && !Modifier.isFinal(modifiers), "must be public, and not static or final");
        require(method.getReturnType() == void.class, "must return void; throw RefusedException to refuse a try");
        var payloads = Arrays.stream(method.getGenericParameterTypes()).filter(parameter -> parameter != BranchContext.class).toList();
        require(payloads.size() <= 1, "must take at most one payload besides a BranchContext");
        payloadType = payloads.isEmpty() ? null : mapper.constructType(GenericTypeResolver.resolveType(payloads.get(0), type));

        MergedAnnotations onMethod = MergedAnnotations.from(method, SearchStrategy.TYPE_HIERARCHY);
        MergedAnnotations onType = MergedAnnotations.from(type, SearchStrategy.TYPE_HIERARCHY);
        require(!onMethod.isPresent(Async.class) && !onType.isPresent(Async.class), "must not be @Async; it would leave the barrier's transaction");
        require(!onMethod.isPresent(Cacheable.class) && !onType.isPresent(Cacheable.class), "must not be @Cacheable; a cache hit would skip it");

        List<Object> advice;
        Object target;
        try {
            Object instance = bean.get();
            advice = ProxyChain.advice(instance, method, type);
            target = ProxyChain.target(instance);
        } catch (BeansException | IllegalStateException e) {
            throw new IllegalStateException("The TCC method " + this + " cannot be called: " + e.getMessage(), e);
        }
        require(!AopUtils.isAopProxy(target), "must not be behind an opaque proxy or one without a target, which hides its transaction settings");
        require(advice.stream().noneMatch(AsyncExecutionInterceptor.class::isInstance), "must not be asynchronous; it would leave the barrier's transaction");
        transaction = new DeclaredTransaction(beans, type, method, advice, settings);
        constraints = ClassUtils.isPresent("jakarta.validation.Validator", getClass().getClassLoader()) ? Constraints.of(beans, target, method) : none -> { };
    }

    private void require(boolean condition, String problem) {
        if (!condition) {
            throw new IllegalStateException("The TCC method " + this + " " + problem);
        }
    }

    Object[] arguments(Call call, byte[] payload) {
        return Arrays.stream(method.getParameterTypes())
                .map(type -> type == BranchContext.class ? new BranchContext(call.gid(), call.branchId())
                        : Json.<Object>read(mapper, "payload", payload, payloadType))
                .toArray();
    }

    void validate(Object[] arguments) {
        constraints.accept(arguments);
    }

    Object bean() {
        return bean.get();
    }

    Method method() {
        return method;
    }

    Checks checks() {
        return checks;
    }

    DeclaredTransaction transaction() {
        return transaction;
    }

    ProtocolException violation(String problem) {
        return new ProtocolException(500, "the TCC method " + this + " " + problem);
    }

    void warnOnce(String problem) {
        if (warnings.add(problem)) {
            LogFactory.getLog(BranchMethod.class).warn("The TCC method " + this + " " + problem);
        }
    }

    @Override
    public String toString() {
        return name;
    }
}
