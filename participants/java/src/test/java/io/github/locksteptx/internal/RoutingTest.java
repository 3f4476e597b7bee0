package io.github.locksteptx.internal;

import static org.assertj.core.api.Assertions.assertThat;

import com.baomidou.dynamic.datasource.DynamicRoutingDataSource;
import com.baomidou.dynamic.datasource.toolkit.DynamicDataSourceContextHolder;
import com.fasterxml.jackson.databind.JsonNode;
import com.zaxxer.hikari.HikariDataSource;
import io.github.locksteptx.fixture.Bank;
import io.github.locksteptx.fixture.Server;
import io.github.locksteptx.fixture.Wallet;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.apache.ibatis.annotations.Update;
import org.aspectj.lang.ProceedingJoinPoint;
import org.aspectj.lang.annotation.Around;
import org.aspectj.lang.annotation.Aspect;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.mybatis.spring.SqlSessionFactoryBean;
import org.mybatis.spring.SqlSessionTemplate;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.boot.test.context.runner.WebApplicationContextRunner;
import org.springframework.core.annotation.Order;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.SharedEntityManagerCreator;

/** A call and its barrier rows go to the database that the application selects. */
class RoutingTest extends Applications {
    private static final ThreadLocal<String> KEY = new ThreadLocal<>();
    private static final Wallet.Payment EU = Wallet.of("eu", 30);

    @Aspect
    static class Select {
        @Around("within(io.github.locksteptx.fixture.Wallet+) && args(payment)")
        public Object select(ProceedingJoinPoint call, Wallet.Payment payment) throws Throwable {
            KEY.set(payment.shard());
            DynamicDataSourceContextHolder.push(payment.shard());
            try {
                return call.proceed();
            } finally {
                KEY.remove();
                DynamicDataSourceContextHolder.clear();
            }
        }
    }

    @Aspect
    @Order(-1)
    static class SelectFirst extends Select { }

    static class Router extends AbstractRoutingDataSource {
        Router(Map<Object, Object> targets, Object fallback) {
            setTargetDataSources(targets);
            setDefaultTargetDataSource(fallback);
            afterPropertiesSet();
        }

        @Override
        protected Object determineCurrentLookupKey() {
            return KEY.get();
        }
    }

    interface Mapper {
        @Update("UPDATE wallet SET held = held + 1")
        void touch();
    }

    static DataSource router(Bank bank) {
        return new Router(Map.of("eu", bank.source("eu")), bank.source("home"));
    }

    static JsonNode region(BeanFactory context, String route, Object body) throws IOException {
        return Json.PROTOCOL.valueToTree(parts(context).regions().serve(body == null ? "GET" : "POST", "/lockstep/" + route,
                Json.PROTOCOL.writeValueAsBytes(body), true, null));
    }

    private static void assertPaysInEu(Bank bank, WebApplicationContextRunner application) {
        application.run(context -> {
            String gid = gid();
            List.of("try", "try", "confirm", "confirm").forEach(op -> assertDone(call(context, gid, op, EU)));
            assertThat(bank.db("eu").queryForList("SELECT op FROM " + bank.schema() + ".barrier WHERE gid = ?", gid)).hasSize(2);
        });
        assertThat(List.of(bank.funds("home"), bank.funds("eu"))).containsExactly("100/0", "70/0");
    }

    @ParameterizedTest
    @EnumSource
    void anAspectSelectsTheDatabase(Server server) {
        Bank bank = bank(server);
        for (Class<?> aspect : List.of(Select.class, SelectFirst.class)) {
            assertPaysInEu(bank, application(bank, router(bank)).withBean(TransactionsTest.OnMethod.class).withBean(aspect));
        }
        DataSource source = router(bank);
        TransactionsTest.withJpa(application(bank, source), source, Map.of()).withBean(TransactionsTest.Jpa.class).withBean(Select.class)
                .run(TransactionsTest::assertOnlyOnePays);
        assertThat(List.of(bank.funds("home"), bank.funds("eu"))).containsExactly("100/0", "20/80");
    }

    @Test
    void everyKindOfRouter() {
        Bank bank = bank(Server.POSTGRES);
        DynamicRoutingDataSource dynamic = new DynamicRoutingDataSource(List.of(() -> Map.of("master", bank.source("home"), "eu", bank.source("eu"))));
        for (DataSource source : List.of(new LazyConnectionDataSourceProxy(router(bank)), (DataSource) new ProxyFactory(router(bank)).getProxy(),
                new Router(Map.of("eu", router(bank)), null), dynamic)) {
            assertPaysInEu(bank, application(bank, source).withBean(Wallet.class).withBean(Select.class));
        }
        Map<String, DataSource> own = Map.of("eu", bank.source("eu"));
        assertRefusesToStart(application(bank, new DelegatingDataSource(bank.source("home")) {
            @Override
            public Connection getConnection() throws SQLException {
                return KEY.get() == null ? super.getConnection() : own.get(KEY.get()).getConnection();
            }
        }).withBean(Wallet.class), "another database");
    }

    @Test
    void replicasAndUnlistedTargetsGetNoCalls() {
        Bank bank = bank(Server.POSTGRES);
        try (HikariDataSource replica = bank.newPool("eu")) {
            replica.setConnectionInitSql("SET default_transaction_read_only = on");
            for (var application : List.of(application(bank, new Router(Map.of("eu", replica), bank.source("home"))),
                    application(bank, router(bank)).withPropertyValues("lockstep.participant.routing-keys=(default)"))) {
                application.withBean(Wallet.class).withBean(Select.class).run(context -> {
                    assertThat(hold(context, 30).message()).contains("without a barrier");
                    assertDone(call(context, gid(), "try", Wallet.of("home", 30)));
                });
            }
        }
    }

    @Test
    void aKeyThatChangesInsideTheMethodRollsBack() throws Exception {
        Bank bank = bank(Server.POSTGRES);
        DataSource source = router(bank);
        SqlSessionFactoryBean sessions = new SqlSessionFactoryBean();
        sessions.setDataSource(source);
        sessions.getObject().getConfiguration().addMapper(Mapper.class);
        Mapper mapper = new SqlSessionTemplate(sessions.getObject()).getMapper(Mapper.class);
        TransactionsTest.withJpa(application(bank, source), source, Map.of()).withBean(Wallet.class).run(context -> {
            EntityManager entities = SharedEntityManagerCreator.createSharedEntityManager(context.getBean(EntityManagerFactory.class));
            for (Runnable statement : List.<Runnable>of(mapper::touch, () -> entities.find(TransactionsTest.Row.class, 1),
                    () -> new JdbcTemplate(source).execute("SELECT 1"))) {
                context.getBean(Wallet.class).duringTry(() -> {
                    statement.run();
                    KEY.set("eu");
                    statement.run();
                    KEY.remove();
                });
                assertThat(hold(context, 30).message()).contains("Wallet.hold selected another database");
            }
        });
        assertThat(List.of(bank.funds("home"), bank.funds("eu"))).containsOnly("100/0");
    }

    @ParameterizedTest
    @EnumSource
    void aBranchEndsOnlyInTheDatabaseOfItsTry(Server server) {
        Bank bank = bank(server);
        application(bank, router(bank)).withBean(Wallet.class).withBean(Select.class).run(context -> {
            String gid = gid();
            assertDone(call(context, gid, "try", EU));
            for (String op : List.of("confirm", "cancel", "cancel")) {
                assertThat(call(context, gid, op, Wallet.of("home", 30)).status()).as(op).isEqualTo(500);
            }
            assertDone(call(context, gid, "cancel", EU));
            String late = gid();
            assertDone(call(context, late, "cancel", Wallet.of("home", 30)));
            assertThat(call(context, late, "try", EU).status()).isEqualTo(409);
        });
        assertThat(List.of(bank.funds("home"), bank.funds("eu"))).containsOnly("100/0");
    }

    @ParameterizedTest
    @EnumSource
    void aFailoverCoversEveryDatabase(Server server) {
        Bank bank = bank(server);
        application(bank, router(bank)).withBean(Wallet.class).withBean(Select.class).run(context -> {
            String gid = gid();
            int slot = Slots.of(gid);
            assertDone(call(context, gid, "try", EU));
            Call.Fence fence = new Call.Fence(slot, 302);
            for (String op : List.of("try", "confirm")) {
                parts(context).participant().call("/pay/" + op, new Call("tcc", gid, "02", op, fence, fence, Map.of()),
                        "{\"shard\":\"home\",\"amount\":1}".getBytes(StandardCharsets.UTF_8));
            }
            assertThat(region(context, "state", null).get(slot).get("epoch").asLong()).isEqualTo(302);
            assertThat(parts(context).shards().all()).allMatch(shard -> shard.fences().all().get(slot).epoch() == 302);
            assertThat(region(context, "tries", Map.of("slots", List.of(slot))).get("tries")).filteredOn(row -> row.get("gid").asText().equals(gid))
                    .extracting(row -> row.get("state").asText()).containsExactly("tried", "confirmed");
            parts(context).participant().settle(new Call("tcc", gid, "01", "confirm", fence, fence, Map.of()));
            assertThat(region(context, "inspect", List.of(Map.of("gid", gid, "branch", "01"))).at("/0/ops/confirm").asText()).isEqualTo("confirm");
            region(context, "fence", List.of(Map.of("slot", slot, "epoch", 403)));
            assertThat(parts(context).shards().all()).allMatch(shard -> shard.fences().all().get(slot).epoch() == 403);
        });
        assertThat(bank.funds("eu")).isEqualTo("70/0");
    }
}
