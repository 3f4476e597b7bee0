package io.github.locksteptx.internal;

import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/** The participant's settings. docs/java.md describes them. */
@ConfigurationProperties(prefix = "lockstep.participant", ignoreUnknownFields = false)
record ParticipantProperties(
        @DefaultValue List<String> coordinators,
        @DefaultValue List<String> clients,
        boolean authenticateTries,
        boolean insecure,
        @DefaultValue("") String schema,
        @DefaultValue("5s") Duration timeout,
        @DefaultValue("8") int batchThreads) {

    ParticipantProperties {
        schema = schema.isEmpty() ? "dtm_barrier" : schema;
    }
}
