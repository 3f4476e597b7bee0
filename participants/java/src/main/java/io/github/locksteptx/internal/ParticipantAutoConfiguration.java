package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.micrometer.observation.ObservationRegistry;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import javax.sql.DataSource;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.autoconfigure.web.ServerProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;

/** Serves the application's TCC methods. An application without them needs no database and no settings. */
@AutoConfiguration
@ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
@EnableConfigurationProperties(ParticipantProperties.class)
public class ParticipantAutoConfiguration {
    @Bean
    ParticipantFilter lockstepParticipantFilter(ConfigurableListableBeanFactory beans, ParticipantProperties settings) {
        return new ParticipantFilter(() -> assemble(beans, settings));
    }

    private static ParticipantFilter.Parts assemble(ConfigurableListableBeanFactory beans, ParticipantProperties settings) {
        Map<String, Branches.Route> routes = Branches.scan(beans, beans.getBeanProvider(ObjectMapper.class).getIfAvailable(ObjectMapper::new), settings);
        if (routes.isEmpty()) {
            return null;
        }
        Guard guard = new Guard(settings);
        SslBundles bundles = beans.getBeanProvider(SslBundles.class).getIfAvailable();
        if (settings.mesh().enabled()) {
            MeshIdentity.requirePeerAddresses(beans.getBean(ServerProperties.class), beans.getBean(Environment.class));
        } else if (!settings.insecure()) {
            Guard.requireMutualTls(beans.getBean(ServerProperties.class).getSsl(), bundles);
        }
        String methods = routes.values().stream().map(route -> route.method().toString()).sorted().collect(Collectors.joining(", "));
        Shards shards = new Shards(beans.getBean(DataSource.class), settings, methods);
        new TreeMap<>(routes).values().forEach(route -> route.method().transaction().bind(beans, shards));
        Participant participant = new Participant(routes, shards,
                beans.getBeanProvider(ObservationRegistry.class).getIfAvailable(() -> ObservationRegistry.NOOP));
        return new ParticipantFilter.Parts(guard, shards, participant, new RegionRoutes(shards),
                new Batches(participant, settings), new CleanupJob(shards, settings, bundles));
    }
}
