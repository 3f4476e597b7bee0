package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import com.zaxxer.hikari.HikariDataSource;
import io.github.locksteptx.fixture.Bank;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.fixture.Wallet;
import io.github.locksteptx.participant.RefusedException;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.TransactionManagementConfigurer;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.interceptor.TransactionInterceptor;
import org.springframework.transaction.support.TransactionTemplate;

/** Each way to declare a transaction is obeyed, or stops the application. */
class TransactionsTest extends Applications {
    private final Bank bank = bank(Server.POSTGRES);

    @Retention(RetentionPolicy.RUNTIME)
    @Transactional(isolation = Isolation.SERIALIZABLE, timeout = 1000)
    @interface Strict { }

    static class OnMethod extends Wallet {
        @Override
        @Transactional(isolation = Isolation.SERIALIZABLE)
        public void hold(Payment payment) {
            super.hold(payment);
        }
    }

    @Strict
    interface Declaring {
        void hold(Wallet.Payment payment);
    }

    static class OnInterface extends Wallet implements Declaring {
        @Override
        public void hold(Payment payment) {
            super.hold(payment);
        }
    }

    @Strict
    static class OnClass extends Wallet {
        @Override
        public void hold(Payment payment) {
            super.hold(payment);
        }
    }

    @Transactional("bonusTx")
    static class Named extends Wallet {
        @Override
        public void hold(Payment payment) {
            super.hold(payment);
        }
    }

    @Transactional
    @Qualifier("bonusTx")
    static class Qualified extends Wallet {
        @Override
        public void hold(Payment payment) {
            super.hold(payment);
        }
    }

    @jakarta.transaction.Transactional(jakarta.transaction.Transactional.TxType.REQUIRES_NEW)
    static class Jakarta extends Wallet {
        @Override
        public void hold(Payment payment) {
            super.hold(payment);
        }
    }

    static class Helper {
        @Transactional
        public void joining(Runnable work) {
            work.run();
        }

        @Strict
        public void serializable(Runnable work) {
            work.run();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void separately(Runnable work) {
            work.run();
        }
    }

    @Entity(name = "wallet")
    static class Row {
        @Id
        int id;
        long available;
        long held;
    }

    static class Jpa extends Wallet {
        @Autowired
        private EntityManagerFactory factory;
        private final Runnable meet = meeting();

        @Override
        @Strict
        public void hold(Payment payment) {
            Row row = SharedEntityManagerCreator.createSharedEntityManager(factory).find(Row.class, 1);
            meet.run();
            if (row.available < payment.amount()) {
                throw new RefusedException("insufficient funds");
            }
            row.available -= payment.amount();
            row.held += payment.amount();
        }
    }

    static WebApplicationContextRunner withJpa(WebApplicationContextRunner application, DataSource source, Map<String, ?> properties) {
        LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
        factory.setDataSource(source);
        factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
        factory.setManagedTypes(PersistenceManagedTypes.of(Row.class.getName()));
        factory.setJpaPropertyMap(properties);
        return application.withBean(LocalContainerEntityManagerFactoryBean.class, () -> factory)
                .withBean(JpaTransactionManager.class, () -> new JpaTransactionManager());
    }

    /** The first caller waits for the second. */
    private static Runnable meeting() {
        AtomicInteger arrived = new AtomicInteger();
        return () -> {
            arrived.incrementAndGet();
            await().pollDelay(Duration.ZERO).atMost(Duration.ofMinutes(1)).until(() -> arrived.get() >= 2);
        };
    }

    static void assertOnlyOnePays(BeanFactory context) {
        var other = CompletableFuture.supplyAsync(() -> call(context, "{a}" + gid(), "try", Wallet.of("eu", 80)), work -> new Thread(work).start());
        assertThat(List.of(call(context, "{b}" + gid(), "try", Wallet.of("eu", 80)).status(), other.join().status())).containsExactlyInAnyOrder(200, 409);
    }

    private static void assertIsolation(WebApplicationContextRunner application, String level) {
        application.run(context -> {
            List<String> seen = new ArrayList<>();
            context.getBean(Wallet.class)
                    .duringTry(() -> seen.add(context.getBean(JdbcTemplate.class).queryForObject("SHOW transaction_isolation", String.class)));
            assertDone(hold(context, 30));
            assertThat(seen).containsExactly(level);
        });
    }

    private WebApplicationContextRunner byName(String attribute) {
        Properties rules = new Properties();
        rules.put("hold", attribute);
        DataSource source = bank.source("home");
        TransactionInterceptor interceptor = new TransactionInterceptor();
        interceptor.setTransactionManager(new JdbcTransactionManager(source));
        interceptor.setTransactionAttributes(rules);
        return application(bank, source).withBean(Wallet.class).withBean(Advisor.class, aroundTry(interceptor));
    }

    private WebApplicationContextRunner twoManagers(boolean sameDatabase) {
        DataSource source = bank.source("home");
        return application(bank, source).withBean("main", JdbcTransactionManager.class, () -> new JdbcTransactionManager(source), bean -> bean.setPrimary(true))
                .withBean("bonusTx", JdbcTransactionManager.class, () -> new JdbcTransactionManager(sameDatabase ? source : bank.source("eu")));
    }

    @ParameterizedTest
    @EnumSource
    void serializableJpaTriesDoNotOverspend(Server server) {
        DataSource source = bank(server).source("home");
        withJpa(application(bank(server), source), source, Map.of()).withBean(Jpa.class).run(TransactionsTest::assertOnlyOnePays);
        assertThat(bank(server).funds("home")).isEqualTo("20/80");
    }

    @Test
    void everyDeclaredIsolationApplies() {
        for (Class<?> type : List.of(OnMethod.class, OnClass.class, OnInterface.class)) {
            assertIsolation(application(bank).withBean(type), "serializable");
        }
        assertIsolation(byName("PROPAGATION_MANDATORY,ISOLATION_REPEATABLE_READ"), "repeatable read");
        assertIsolation(byName("PROPAGATION_SUPPORTS,ISOLATION_READ_UNCOMMITTED"), "read committed");
        HikariDataSource pool = bank.newPool("home");
        pool.setTransactionIsolation("TRANSACTION_SERIALIZABLE");
        assertIsolation(application(bank, pool).withBean(Wallet.class), "serializable");
    }

    @ParameterizedTest
    @EnumSource
    void theIsolationOfACalledBeanApplies(Server server) {
        application(bank(server)).withBean(Wallet.class).withBean(Helper.class).run(context -> {
            Runnable meet = meeting();
            context.getBean(Wallet.class).duringTry(() -> context.getBean(Helper.class).serializable(() -> {
                context.getBean(JdbcTemplate.class).execute("SELECT 1");
                meet.run();
            }));
            assertOnlyOnePays(context);
        });
        assertThat(bank(server).funds("home")).isEqualTo("20/80");
    }

    @Test
    void theIsolationOfATransactionTemplateApplies() {
        DataSource source = bank.source("home");
        for (var application : List.of(application(bank, source), withJpa(application(bank, source), source, Map.of()))) {
            bank.reset();
            application.withBean(Wallet.class).run(context -> {
                TransactionTemplate template = new TransactionTemplate(context.getBean(PlatformTransactionManager.class));
                template.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
                Runnable meet = meeting();
                context.getBean(Wallet.class).duringTry(() -> template.executeWithoutResult(status -> meet.run()));
                assertOnlyOnePays(context);
            });
        }
    }

    @Test
    void aCalledBeanWithDefaultSettingsRunsOnce() {
        application(bank).withBean(Wallet.class).withBean(Helper.class).run(context -> {
            AtomicInteger runs = new AtomicInteger();
            context.getBean(Wallet.class).duringTry(() -> context.getBean(Helper.class).joining(runs::incrementAndGet));
            assertDone(hold(context, 30));
            assertThat(runs).hasValue(1);
        });
    }

    @Test
    void theBarrierDoesNotFixMysqlsSnapshotBeforeTheMethod() {
        Bank mysql = bank(Server.MYSQL);
        application(mysql).withBean(Wallet.class).withBean(Advisor.class, aroundTry(invocation -> {
            mysql.db("home").update("UPDATE wallet SET available = 10");
            return invocation.proceed();
        })).run(context -> assertThat(hold(context, 30).status()).isEqualTo(409));
    }

    @Test
    void aDeclaredTimeoutApplies() {
        byName("timeout_0").run(context -> assertThat(hold(context, 30).message()).contains("timed out"));
        assertThat(bank.funds("home")).isEqualTo("100/0");
    }

    @Test
    void settingsThatCannotApplyStopTheApplication() {
        for (String propagation : List.of("REQUIRES_NEW", "NOT_SUPPORTED", "NEVER")) {
            assertRefusesToStart(byName("PROPAGATION_" + propagation), "must join");
        }
        assertRefusesToStart(application(bank).withBean(Jakarta.class), "must join");
        assertRefusesToStart(byName("readOnly"), "read-only");
        assertRefusesToStart(byName("+RefusedException"), "no-rollback");
        assertIsolation(byName("readOnly").withPropertyValues("lockstep.participant.checks=lenient"), "read committed");
        DataSource source = bank.source("home");
        Object resolver = ProxyFactory.getProxy(CurrentTenantIdentifierResolver.class, (MethodInterceptor) invocation -> "home");
        assertRefusesToStart(withJpa(application(bank, source), source, Map.of("hibernate.tenant_identifier_resolver", resolver)).withBean(Wallet.class),
                "multi-tenancy");
    }

    @Test
    void anotherManagerMustUseTheSameDatabase() {
        assertRefusesToStart(twoManagers(false).withBean(Named.class), "does not manage");
        assertRefusesToStart(twoManagers(false).withBean(Qualified.class), "does not manage");
        assertRefusesToStart(application(bank).withBean(Named.class), "bonusTx");
        assertRefusesToStart(application(bank).withBean(OnMethod.class)
                .withBean(TransactionManagementConfigurer.class, () -> () -> new JdbcTransactionManager(bank.source("eu"))), "does not manage");
        assertIsolation(twoManagers(true).withBean(Named.class), "read committed");
    }

    @Test
    void rollbackOnlyIsNotSuccess() {
        byName("PROPAGATION_NESTED").run(context -> {
            context.getBean(Wallet.class).duringTry(() -> TransactionAspectSupport.currentTransactionStatus().setRollbackOnly());
            assertThat(hold(context, 30).message()).contains("rollback-only");
        });
        assertThat(bank.funds("home")).isEqualTo("100/0");
    }

    @Test
    void strictChecksRejectSeparateTransactions() {
        for (String checks : List.of("standard", "strict")) {
            twoManagers(false).withBean(Wallet.class).withBean(Helper.class).withPropertyValues("lockstep.participant.checks=" + checks).run(context -> {
                AtomicInteger runs = new AtomicInteger();
                TransactionTemplate bonus = new TransactionTemplate(context.getBean("bonusTx", PlatformTransactionManager.class));
                for (Runnable work : List.<Runnable>of(() -> context.getBean(Helper.class).separately(runs::incrementAndGet),
                        () -> bonus.execute(status -> runs.incrementAndGet()))) {
                    context.getBean(Wallet.class).duringTry(work);
                    assertThat(hold(context, 30).status()).isEqualTo(checks.equals("strict") ? 500 : 200);
                }
                assertThat(runs).hasValue(checks.equals("strict") ? 0 : 2);
            });
        }
    }
}
