package io.github.locksteptx.participant;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Marks the method that makes a {@link TccTry} final. Lockstep repeats it until it succeeds.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface TccConfirm {
    /** The branch's name. The method is served at {@code /NAME/confirm}. */
    String value();
}
