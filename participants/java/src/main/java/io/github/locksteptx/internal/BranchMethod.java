package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.locksteptx.participant.BranchContext;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.EnumSet;
import java.util.function.Supplier;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.util.ReflectionUtils;

/** An annotated try, confirm or cancel method. */
final class BranchMethod {
    private static final EnumSet<Propagation> DETACHED = EnumSet.of(Propagation.REQUIRES_NEW, Propagation.NOT_SUPPORTED, Propagation.NEVER);

    private final Supplier<Object> bean;
    private final Method method;
    private final ObjectMapper mapper;
    /** Null if the method takes no payload. */
    private final JavaType payloadType;

    BranchMethod(Supplier<Object> bean, Class<?> type, Method method, ObjectMapper mapper) {
        this.bean = bean;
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
        var transactional = (onMethod.isPresent(Transactional.class) ? onMethod : onType).get(Transactional.class);
        require(!transactional.isPresent() || !DETACHED.contains(transactional.getEnum("propagation", Propagation.class)),
                "must join the barrier's transaction; remove its @Transactional propagation");
    }

    private void require(boolean condition, String problem) {
        if (!condition) {
            throw new IllegalStateException("The TCC method " + this + " " + problem);
        }
    }

    void invoke(Call call, byte[] payload) {
        Object[] arguments = Arrays.stream(method.getParameterTypes())
                .map(type -> type == BranchContext.class ? new BranchContext(call.gid(), call.branchId())
                        : Json.<Object>read(mapper, "payload", payload, payloadType))
                .toArray();
        Object target = bean.get();
        Method invocable = AopUtils.selectInvocableMethod(method, target.getClass());
        ReflectionUtils.makeAccessible(invocable);
        ReflectionUtils.invokeMethod(invocable, target, arguments);
    }

    @Override
    public String toString() {
        return method.getDeclaringClass().getName() + "." + method.getName();
    }
}
