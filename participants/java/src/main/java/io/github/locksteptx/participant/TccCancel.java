package io.github.locksteptx.participant;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Marks the method that releases a {@link TccTry}. It runs only if the try has committed.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface TccCancel {
    /** The branch's name. The method is served at {@code /NAME/cancel}. */
    String value();
}
