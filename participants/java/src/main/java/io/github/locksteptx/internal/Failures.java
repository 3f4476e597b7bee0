package io.github.locksteptx.internal;

import io.github.locksteptx.participant.OngoingException;
import io.github.locksteptx.participant.RefusedException;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;

/** Tells refusals and invalid input from failures whose outcome is unknown. */
final class Failures {
    private static final int DEPTH_MAX = 32;
    /** Bean Validation is optional, so these are compared by name. */
    private static final Set<String> INVALID = Set.of("jakarta.validation.ConstraintViolationException",
            "org.springframework.validation.method.MethodValidationException", "org.springframework.validation.BindException");

    private Failures() { }

    static List<Throwable> causes(Throwable thrown) {
        return Stream.iterate(thrown, Objects::nonNull, Throwable::getCause).limit(DEPTH_MAX).toList();
    }

    static RuntimeException classify(Call call, Throwable thrown) {
        for (Throwable cause : causes(thrown)) {
            if (cause instanceof RefusedException || cause instanceof OngoingException || cause instanceof ProtocolException) {
                return (RuntimeException) cause;
            }
            for (Class<?> type = cause.getClass(); type != null; type = type.getSuperclass()) {
                if (INVALID.contains(type.getName())) {
                    return ProtocolException.invalid("payload", cause.getMessage());
                }
            }
        }
        return new IllegalStateException("the " + call + " failed: " + unwrap(thrown), thrown);
    }

    static Throwable unwrap(Throwable thrown) {
        return thrown instanceof UndeclaredThrowableException && thrown.getCause() != null ? thrown.getCause() : thrown;
    }
}
