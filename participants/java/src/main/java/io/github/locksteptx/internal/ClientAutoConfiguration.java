package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.locksteptx.client.LockstepClient;
import io.micrometer.observation.ObservationRegistry;
import java.net.URI;
import java.net.http.HttpClient;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.type.AnnotatedTypeMetadata;
import org.springframework.util.StringUtils;

/** Provides a {@link LockstepClient} if lockstep.client.urls is set. */
@AutoConfiguration
@Conditional(ClientAutoConfiguration.HasUrls.class)
@EnableConfigurationProperties(ClientAutoConfiguration.Properties.class)
public class ClientAutoConfiguration {
    @ConfigurationProperties(prefix = "lockstep.client", ignoreUnknownFields = false)
    record Properties(List<URI> urls, String token, String sslBundle, @DefaultValue("2s") Duration connectTimeout,
            @DefaultValue("10s") Duration attemptTimeout, @DefaultValue("60s") Duration timeout, boolean mesh,
            @DefaultValue Map<String, String> headers) { }

    /** Also matches the misspelling url, so that binding reports it. ConditionalOnProperty does not match a YAML list. */
    static final class HasUrls implements Condition {
        @Override
        public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
            return Binder.get(context.getEnvironment()).bind("lockstep.client.urls", Bindable.listOf(String.class)).isBound()
                    || context.getEnvironment().containsProperty("lockstep.client.url");
        }
    }

    @Bean
    @ConditionalOnMissingBean
    LockstepClient lockstepClient(Properties settings, ObjectProvider<SslBundles> bundles, ObjectProvider<ObjectMapper> mapper,
            ObjectProvider<ObservationRegistry> observations) {
        return create(settings, settings.attemptTimeout(), settings.timeout(), bundles, mapper.getIfAvailable(ObjectMapper::new),
                observations.getIfAvailable(() -> ObservationRegistry.NOOP));
    }

    private static LockstepClient create(Properties settings, Duration attemptTimeout, Duration timeout, ObjectProvider<SslBundles> bundles,
            ObjectMapper mapper, ObservationRegistry observations) {
        HttpClient.Builder http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).connectTimeout(settings.connectTimeout());
        if (settings.sslBundle() != null) {
            http.sslContext(bundles.getObject().getBundle(settings.sslBundle()).createSslContext());
        }
        // Settings refuses a token over plain HTTP, which is safe if a sidecar encrypts it.
        boolean meshToken = settings.mesh() && StringUtils.hasText(settings.token());
        LockstepClient client = new LockstepClient(new LockstepClient.Settings(settings.urls(), meshToken ? null : settings.token(), attemptTimeout, timeout),
                http.build(), mapper, observations);
        for (var header : settings.headers().entrySet()) {
            client = client.withHeader(header.getKey(), header.getValue());
        }
        return meshToken ? client.withHeader("Authorization", "Bearer " + settings.token().strip()) : client;
    }

    /** Off by default, so that a coordinator outage does not take the application's other routes out of service. */
    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HealthIndicator.class)
    @ConditionalOnProperty("management.health.lockstep-client.enabled")
    static class HealthConfiguration {
        @Bean
        HealthIndicator lockstepClientHealthIndicator(Properties settings, ObjectProvider<SslBundles> bundles) {
            LockstepClient probe = create(settings, settings.connectTimeout(), settings.connectTimeout().multipliedBy(settings.urls().size()), bundles,
                    Json.PROTOCOL, ObservationRegistry.NOOP);
            return () -> {
                try {
                    probe.get("lockstep-health-check");
                    return Health.up().build();
                } catch (RuntimeException e) {
                    return Health.down(e.getCause() == null ? e : e.getCause()).build();
                }
            };
        }
    }
}
