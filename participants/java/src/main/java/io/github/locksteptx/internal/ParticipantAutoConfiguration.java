package io.github.locksteptx.internal;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.micrometer.observation.ObservationRegistry;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.autoconfigure.web.ServerProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.annotation.Bean;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.util.ClassUtils;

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
        Map<String, Branches.Route> routes = Branches.scan(beans, beans.getBeanProvider(ObjectMapper.class).getIfAvailable(ObjectMapper::new));
        if (routes.isEmpty()) {
            return null;
        }
        if (!ClassUtils.isPresent("org.springframework.jdbc.core.JdbcTemplate", beans.getBeanClassLoader())) {
            throw new IllegalStateException("TCC methods require a database; add spring-boot-starter-jdbc or spring-boot-starter-data-jpa");
        }
        Guard guard = new Guard(settings);
        if (!settings.insecure()) {
            Guard.requireMutualTls(beans.getBean(ServerProperties.class).getSsl(), beans.getBeanProvider(SslBundles.class).getIfAvailable());
        }
        Database db = new Database(beans.getBean(DataSource.class), beans.getBean(PlatformTransactionManager.class), settings.schema(), settings.timeout());
        Schema.prepare(db);
        Fences fences = new Fences(db);
        Barrier barrier = new Barrier(db, fences);
        Participant participant = new Participant(routes, barrier, new OpenTries(db),
                beans.getBeanProvider(ObservationRegistry.class).getIfAvailable(() -> ObservationRegistry.NOOP));
        return new ParticipantFilter.Parts(guard, participant, new RegionRoutes(db, fences, barrier), new Batches(participant, settings.batchThreads()));
    }
}
