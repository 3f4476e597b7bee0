package io.github.locksteptx.internal;

import java.lang.reflect.Method;
import org.springframework.util.ReflectionUtils;

/** Calls getters that are protected, or that belong to an optional library. */
final class Getters {
    private Getters() { }

    static boolean has(Object target, String name) {
        return target != null && ReflectionUtils.findMethod(target.getClass(), name) != null;
    }

    /** Returns null if the target is null or has no such getter. */
    static Object call(Object target, String name) {
        if (!has(target, name)) {
            return null;
        }
        Method getter = ReflectionUtils.findMethod(target.getClass(), name);
        ReflectionUtils.makeAccessible(getter);
        return ReflectionUtils.invokeMethod(getter, target);
    }
}
