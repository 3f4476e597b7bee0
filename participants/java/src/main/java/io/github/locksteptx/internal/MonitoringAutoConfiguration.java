package io.github.locksteptx.internal;

import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Function;
import java.util.function.ToDoubleFunction;
import org.springframework.boot.actuate.autoconfigure.health.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.actuate.health.Status;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Adds a health indicator if the application has Actuator, and meters if it has Micrometer. */
@AutoConfiguration(after = ParticipantAutoConfiguration.class)
@ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
public class MonitoringAutoConfiguration {
    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass({HealthIndicator.class, ConditionalOnEnabledHealthIndicator.class})
    @ConditionalOnBean(ParticipantFilter.class)
    static class HealthConfiguration {
        @Bean
        @ConditionalOnEnabledHealthIndicator("lockstep")
        @ConditionalOnMissingBean(name = "lockstepHealthIndicator")
        HealthIndicator lockstepHealthIndicator(ParticipantFilter filter) {
            return () -> filter.parts().map(HealthConfiguration::check).orElseGet(() -> Health.unknown().withDetail("participant", "no TCC methods").build());
        }

        /** A failed cleanup does not stop payments, so it is only a detail. */
        private static Health check(ParticipantFilter.Parts parts) {
            Health.Builder health = Health.up().withDetail("cleanup", parts.cleanup().state());
            Map<String, String> databases = new TreeMap<>();
            for (Shards.Shard shard : parts.shards().all()) {
                try {
                    shard.db().inTransaction(shard.fences()::all);
                    databases.put(shard.name(), shard.db().readOnly() ? "read-only" : "ok");
                } catch (RuntimeException e) {
                    databases.put(shard.name(), e.toString());
                }
            }
            health.withDetail("databases", databases);
            if (!databases.values().stream().allMatch("ok"::equals)) {
                return health.down().build();
            }
            try {
                parts.shards().stores().require(null, false);
                return health.build();
            } catch (ProtocolException e) { // With DOWN, a load balancer would keep the recovery's requests away.
                return health.status(new Status("NEEDS_RECOVERY", e.getMessage())).build();
            }
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    @ConditionalOnBean(ParticipantFilter.class)
    static class MeterConfiguration {
        @Bean
        MeterBinder lockstepParticipantMeters(ParticipantFilter filter) {
            return registry -> {
                Gauge.builder("lockstep.tries.open", filter, read(MeterConfiguration::openTries))
                        .description("Tries that await their confirm or cancel").register(registry);
                FunctionCounter.builder("lockstep.cleanup.rows", filter, read(parts -> parts.cleanup().deleted()))
                        .description("Deleted barrier rows").register(registry);
                FunctionCounter.builder("lockstep.cleanup.failures", filter, read(parts -> parts.cleanup().failures()))
                        .description("Failed barrier cleanups").register(registry);
            };
        }

        private static ToDoubleFunction<ParticipantFilter> read(Function<ParticipantFilter.Parts, Long> value) {
            return filter -> filter.parts().map(value).orElse(0L);
        }

        /** Databases on one MySQL server share the table, so the keys are counted once. */
        private static long openTries(ParticipantFilter.Parts parts) {
            return parts.shards().all().stream().flatMap(shard -> shard.db().inTransaction(shard.barrier().openTries()::keys).stream()).distinct().count();
        }
    }
}
