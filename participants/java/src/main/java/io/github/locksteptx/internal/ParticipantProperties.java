package io.github.locksteptx.internal;

import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/** The participant's settings. docs/reference/java-starter.md describes them. */
@ConfigurationProperties(prefix = "lockstep.participant", ignoreUnknownFields = false)
record ParticipantProperties(
        @DefaultValue List<String> coordinators,
        @DefaultValue List<String> clients,
        boolean authenticateTries,
        boolean insecure,
        @DefaultValue("") String schema,
        @DefaultValue("5s") Duration timeout,
        Duration lockWait,
        @DefaultValue("true") boolean checkDatabase,
        @DefaultValue("8") int batchThreads,
        Boolean batches,
        @DefaultValue("standard") Checks checks,
        @DefaultValue List<String> routingKeys,
        @DefaultValue Mesh mesh,
        @DefaultValue Retention cleanup) {

    record Mesh(@DefaultValue("") String identityHeader, @DefaultValue List<String> proxies) {
        boolean enabled() {
            return !identityHeader.isBlank();
        }
    }

    record Retention(@DefaultValue List<URI> urls, String token, String sslBundle, @DefaultValue("1h") Duration interval,
            @DefaultValue("24h") Duration keep, @DefaultValue("30d") Duration keepUntimed) {
        Retention {
            if (Stream.of(interval, keep, keepUntimed).anyMatch(time -> time.toSeconds() < 1)) {
                throw new IllegalArgumentException("lockstep.participant.cleanup.interval, keep and keep-untimed must be at least 1s; write a unit, as in 30d");
            }
        }
    }

    ParticipantProperties {
        schema = schema.isEmpty() ? "dtm_barrier" : schema;
        lockWait = lockWait == null ? timeout.dividedBy(5) : lockWait;
    }

    /** Reports whether the application is meant to be a participant. */
    boolean configured() {
        return insecure || !coordinators.isEmpty();
    }
}
