package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.locksteptx.client.LockstepClient;
import io.github.locksteptx.fixture.Endpoint;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.participant.TccCancel;
import io.github.locksteptx.participant.TccConfirm;
import io.github.locksteptx.participant.TccTry;
import java.util.Map;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.web.ServerProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.ssl.DefaultSslBundleRegistry;
import org.springframework.boot.ssl.SslBundle;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.boot.ssl.SslStoreBundle;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;

/** An unsafe or incomplete application must not start. */
class StartupTest {
    private final WebApplicationContextRunner application = new WebApplicationContextRunner().withUserConfiguration(WebServer.class)
            .withConfiguration(AutoConfigurations.of(ParticipantAutoConfiguration.class, ClientAutoConfiguration.class));

    @EnableConfigurationProperties(ServerProperties.class)
    static class WebServer { }

    static class WithoutCancel {
        @TccTry("a")
        @TccConfirm("a")
        public void run() { }
    }

    static class Complete extends WithoutCancel {
        @TccCancel("a")
        public void cancel() { }
    }

    static class SeataStyle {
        @TccTry("a")
        public boolean prepare() {
            return false;
        }
    }

    @Transactional(propagation = Propagation.REQUIRES_NEW)
    static class Detached extends Complete { }

    private static void assertFails(WebApplicationContextRunner runner, String message) {
        runner.run(context -> assertThat(context).getFailure().hasStackTraceContaining(message));
    }

    @Test
    void invalidMethods() {
        assertFails(application.withBean(WithoutCancel.class), "has no @TccCancel");
        assertFails(application.withBean(SeataStyle.class), "must return void");
        assertFails(application.withBean(Detached.class), "must join the barrier's transaction");
        assertFails(application.withBean(Complete.class).withBean(WithoutCancel.class), "is served by both");
    }

    @Test
    void missingAuthentication() {
        WebApplicationContextRunner participant = application.withBean(Complete.class);
        assertFails(participant, "Set either lockstep.participant.coordinators");
        assertFails(participant.withPropertyValues("lockstep.participant.coordinator=x"), "lockstep.participant.coordinator");
        assertFails(participant.withPropertyValues("lockstep.participant.coordinators=x"), "requires mutual TLS");
        assertFails(participant.withPropertyValues("lockstep.participant.coordinators=x", "server.ssl.client-auth=want", "server.ssl.bundle=no-trust")
                .withBean(SslBundles.class, () -> new DefaultSslBundleRegistry("no-trust", SslBundle.of(SslStoreBundle.NONE))), "requires mutual TLS");
    }

    @Test
    void aTransactionManagerOfAnotherDataSource() {
        String url = Server.POSTGRES.jdbcUrl();
        assertFails(application.withBean(Complete.class).withPropertyValues("lockstep.participant.insecure=true")
                .withBean(DataSource.class, () -> new DriverManagerDataSource(url))
                .withBean(JdbcTransactionManager.class, () -> new JdbcTransactionManager(new DriverManagerDataSource(url))), "does not manage");
    }

    @Test
    void aServletFilterTurnsBatchesOff() throws Exception {
        try (Endpoint endpoint = new Endpoint(Server.POSTGRES, Endpoint.newSchema(), "spring.mvc.hiddenmethod.filter.enabled=true")) {
            assertThat(endpoint.send("POST", "/debit/try", Map.of(), Map.of(), new byte[0]).headers().firstValue("Lockstep-Batch")).isEmpty();
            assertThat(endpoint.send("POST", Batches.PATH, Map.of(), Map.of(), new byte[0]).statusCode()).isEqualTo(404);
        }
    }

    @Test
    void aClientNeedsOnlyItsUrls() {
        application.run(context -> assertThat(context).hasNotFailed().doesNotHaveBean(LockstepClient.class));
        application.withClassLoader(new FilteredClassLoader("org.springframework.jdbc")).withPropertyValues("lockstep.client.urls[0]=http://127.0.0.1:1")
                .run(context -> assertThat(context).hasSingleBean(LockstepClient.class));
        assertFails(application.withPropertyValues("lockstep.client.urls=http://east.invalid", "lockstep.client.token=t"), "unencrypted");
        application.withPropertyValues("lockstep.client.urls=http://east.invalid", "lockstep.client.token=t", "lockstep.client.mesh=true")
                .run(context -> assertThat(context).hasSingleBean(LockstepClient.class));
        assertFails(application.withPropertyValues("lockstep.client.urls=east.invalid:1"), "urls must begin with");
    }
}
