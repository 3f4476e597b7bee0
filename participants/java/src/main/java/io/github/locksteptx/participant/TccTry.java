package io.github.locksteptx.participant;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Marks the method that reserves a branch's resources. It throws {@link RefusedException} to abort the transaction.
 *
 * <p>Try, confirm and cancel methods are public, return void, and take a JSON payload, a {@link BranchContext}, or both.
 * Each runs in the Spring transaction that writes its barrier row. Any exception rolls both back, and the method may then run again.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface TccTry {
    /** The branch's name. The method is served at {@code /NAME/try}. */
    String value();
}
