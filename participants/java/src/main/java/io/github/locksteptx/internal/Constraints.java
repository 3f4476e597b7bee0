package io.github.locksteptx.internal;

import jakarta.validation.ConstraintViolationException;
import jakarta.validation.Validator;
import java.lang.reflect.Method;
import java.util.function.Consumer;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.validation.annotation.Validated;

/** Applies Bean Validation to a method's parameters, as Spring MVC does for a controller. Load it only if that API is present. */
final class Constraints {
    private Constraints() { }

    static Consumer<Object[]> of(BeanFactory beans, Object target, Method method) {
        Validator validator = beans.getBeanProvider(Validator.class).getIfUnique();
        // Spring's proxy validates a @Validated bean, with its groups.
        if (validator == null || AnnotationUtils.findAnnotation(target.getClass(), Validated.class) != null) {
            return arguments -> { };
        }
        return arguments -> {
            var violations = validator.forExecutables().validateParameters(target, method, arguments);
            if (!violations.isEmpty()) {
                throw new ConstraintViolationException(violations);
            }
        };
    }
}
