package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.locksteptx.client.LockstepClient;
import io.micrometer.observation.ObservationRegistry;
import java.net.URI;
import java.net.http.HttpClient;
import java.time.Duration;
import java.util.List;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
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
import org.springframework.core.type.AnnotatedTypeMetadata;

/** Provides a {@link LockstepClient} if lockstep.client.urls is set. */
@AutoConfiguration
@Conditional(ClientAutoConfiguration.HasUrls.class)
@EnableConfigurationProperties(ClientAutoConfiguration.Properties.class)
public class ClientAutoConfiguration {
    @ConfigurationProperties(prefix = "lockstep.client", ignoreUnknownFields = false)
    record Properties(List<URI> urls, String token, String sslBundle, @DefaultValue("2s") Duration connectTimeout,
            @DefaultValue("10s") Duration attemptTimeout, @DefaultValue("60s") Duration timeout) { }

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
        HttpClient.Builder http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).connectTimeout(settings.connectTimeout());
        if (settings.sslBundle() != null) {
            http.sslContext(bundles.getObject().getBundle(settings.sslBundle()).createSslContext());
        }
        return new LockstepClient(new LockstepClient.Settings(settings.urls(), settings.token(), settings.attemptTimeout(), settings.timeout()),
                http.build(), mapper.getIfAvailable(ObjectMapper::new), observations.getIfAvailable(() -> ObservationRegistry.NOOP));
    }
}
