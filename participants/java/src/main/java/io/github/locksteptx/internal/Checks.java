package io.github.locksteptx.internal;

import org.apache.commons.logging.LogFactory;

/** How the starter treats application code that it cannot run as declared. */
enum Checks {
    LENIENT, STANDARD, STRICT;

    /** Stops the application for a problem that is harmless in some setups. */
    void refuseUnlessLenient(String problem) {
        if (this != LENIENT) {
            throw new IllegalStateException(problem + ". If that is harmless, set lockstep.participant.checks=lenient");
        }
        LogFactory.getLog(Checks.class).warn(problem);
    }
}
