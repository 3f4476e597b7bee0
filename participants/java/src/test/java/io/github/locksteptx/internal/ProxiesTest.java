package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import io.github.locksteptx.fixture.Bank;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.fixture.Wallet;
import io.github.locksteptx.participant.RefusedException;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.junit.jupiter.api.Test;
import org.springframework.aop.Advisor;
import org.springframework.aop.ProxyMethodInvocation;
import org.springframework.aop.framework.AopContext;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.LazyInitializationBeanFactoryPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.validation.ValidationAutoConfiguration;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.cache.annotation.Cacheable;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.EnableAspectJAutoProxy;
import org.springframework.context.annotation.Scope;
import org.springframework.context.annotation.ScopedProxyMode;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.validation.annotation.Validated;

/** Proxies, scopes and aspects cannot separate a method from its barrier row. */
class ProxiesTest extends Applications {
    private final Bank bank = bank(Server.POSTGRES);

    interface Api {
        void hold(Wallet.Payment payment);

        void spend(Wallet.Payment payment);

        void release(Wallet.Payment payment);
    }

    static class Service extends TransactionsTest.OnMethod implements Api { }

    static class Hidden {
        @Bean
        Api wallet() {
            return new Service();
        }
    }

    static class Scoped {
        @Bean
        @Scope(value = "prototype", proxyMode = ScopedProxyMode.TARGET_CLASS)
        Service wallet() {
            return new Service();
        }
    }

    @Async
    static class Background extends Wallet { }

    @Cacheable("payments")
    static class Cached extends Wallet { }

    @Validated
    static class Checked extends Wallet { }

    @EnableAspectJAutoProxy(exposeProxy = true, proxyTargetClass = true)
    static class Exposing { }

    private void assertPaysOnce(WebApplicationContextRunner application) {
        application.run(context -> {
            String gid = gid();
            List.of("try", "try", "confirm", "confirm").forEach(op -> assertDone(call(context, gid, op, Wallet.of("", 30))));
        });
        assertThat(bank.funds("home")).isEqualTo("70/0");
    }

    private WebApplicationContextRunner proxied(Consumer<ProxyFactory> options) {
        return application(bank).withBean(Wallet.class).withBean(BeanPostProcessor.class, () -> new BeanPostProcessor() {
            @Override
            public Object postProcessAfterInitialization(Object bean, String name) {
                ProxyFactory factory = new ProxyFactory(bean);
                options.accept(factory);
                return bean instanceof Wallet ? factory.getProxy() : bean;
            }
        });
    }

    @Test
    void everyKindOfProxyIsServed() {
        for (boolean subclass : List.of(true, false)) {
            assertPaysOnce(application(bank).withUserConfiguration(Hidden.class).withPropertyValues("spring.aop.proxy-target-class=" + subclass)
                    .withBean(LazyInitializationBeanFactoryPostProcessor.class));
        }
        assertPaysOnce(application(bank).withUserConfiguration(Scoped.class));
        assertPaysOnce(proxied(factory -> factory.setFrozen(true)));
    }

    @Test
    void unusableBeansStopTheApplication() {
        assertRefusesToStart(application(bank).withBean(Background.class), "@Async");
        assertRefusesToStart(application(bank).withBean(Cached.class), "@Cacheable");
        assertRefusesToStart(application(bank).withBean(Wallet.class, Wallet::new, bean -> bean.setScope("request")), "cannot be called");
        assertRefusesToStart(application(bank).withBean(TransactionsTest.OnInterface.class).withPropertyValues("spring.aop.proxy-target-class=false"),
                "cannot be called");
        assertRefusesToStart(proxied(factory -> factory.setOpaque(true)), "opaque");
    }

    @Test
    void callsReuseTheirProxyClasses() {
        application(bank).withUserConfiguration(Exposing.class).withBean(Service.class).withBean(RoutingTest.Select.class).run(context -> {
            Set<Class<?>> classes = new HashSet<>();
            context.getBean(Wallet.class).duringTry(() -> classes.addAll(List.of(((Wallet) AopContext.currentProxy()).getClass(),
                    TransactionSynchronizationManager.getResource(context.getBean(DataSource.class)).getClass())));
            IntStream.range(0, 3).forEach(round -> assertDone(hold(context, 1)));
            assertThat(classes).hasSize(2);
        });
    }

    private static Object swallow(MethodInvocation invocation) {
        return catchThrowable(((ProxyMethodInvocation) invocation).invocableClone()::proceed);
    }

    @Test
    void anAspectCannotFakeSuccess() {
        for (DataSource source : List.of(bank.source("home"), RoutingTest.router(bank))) {
            AtomicReference<MethodInterceptor> aspect = new AtomicReference<>();
            application(bank, source).withBean(Wallet.class).withBean(Advisor.class, aroundTry(call -> aspect.get().invoke(call))).run(context -> {
                aspect.set(ProxiesTest::swallow);
                assertThat(hold(context, 500).status()).isEqualTo(409);
                aspect.set(invocation -> null);
                assertThat(hold(context, 30).message()).contains("skipped");
                aspect.set(invocation -> CompletableFuture.runAsync(() -> swallow(invocation)).join());
                assertThat(hold(context, 30).message()).contains("another thread");

                AtomicInteger runs = new AtomicInteger();
                context.getBean(Wallet.class).duringTry(() -> assertThat(runs.incrementAndGet()).isEven());
                aspect.set(invocation -> swallow(invocation) == null ? null : invocation.proceed());
                assertThat(hold(context, 30).status()).as("a retry").isEqualTo(500);
                runs.set(0);
                aspect.set(invocation -> {
                    throw new RefusedException("translated " + swallow(invocation));
                });
                assertThat(hold(context, 30).status()).isEqualTo(409);
            });
            assertThat(bank.funds("home")).isEqualTo("100/0");
        }
    }

    @Test
    void anAspectCannotMoveTheMethodToItsOwnTransaction() {
        DataSource source = bank.source("home");
        TransactionTemplate own = new TransactionTemplate(new JdbcTransactionManager(source));
        own.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        application(bank, source).withBean(Wallet.class).withBean(Advisor.class, aroundTry(invocation -> own.execute(status -> swallow(invocation))))
                .run(context -> assertThat(hold(context, 30).message()).contains("moved out"));
        assertThat(bank.funds("home")).isEqualTo("100/0");
    }

    @Test
    void invalidInputIsRejectedAndItsCancelSucceeds() {
        for (DataSource source : List.of(bank.source("home"), RoutingTest.router(bank))) {
            for (Class<?> type : List.of(Wallet.class, Checked.class)) {
                application(bank, source).withBean(type).withConfiguration(AutoConfigurations.of(ValidationAutoConfiguration.class)).run(context -> {
                    for (Object payload : List.of(Wallet.of("eu", -5), Map.of("amount", 5, "day", "soon"))) {
                        String gid = gid();
                        assertThat(call(context, gid, "try", payload).status()).isEqualTo(400);
                        assertDone(call(context, gid, "cancel", payload));
                    }
                });
            }
        }
    }
}
