package io.github.locksteptx.internal;

import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.ShardingKeyDataSourceAdapter;
import org.springframework.jdbc.datasource.UserCredentialsDataSourceAdapter;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.util.ReflectionUtils;

/** Finds the databases behind a DataSource, and the one that it selects for the current thread. */
final class Routing {
    private static final String DEFAULT = "default";
    /** Pools, drivers and instrumentation, whose connections do not depend on the calling thread. */
    private static final Pattern PLAIN = Pattern.compile("(org\\.(springframework|apache|postgresql|mariadb)|com\\.(zaxxer|alibaba|mysql|mchange|p6spy)"
            + "|io\\.(agroal|opentelemetry)|net\\.ttddyy|oracle)\\..*");

    private final DataSource source;
    private final Map<String, DataSource> targets = new TreeMap<>();
    private final Map<Object, Routing> children = new IdentityHashMap<>();
    /** Null if the source has one database. */
    private Object router;
    private boolean dependsOnThread;

    /** Reports to {@code unsupported} each router whose choice cannot be observed. */
    Routing(DataSource source, Consumer<Class<?>> unsupported) {
        this.source = source;
        Set<Object> visited = Collections.newSetFromMap(new IdentityHashMap<>());
        Object layer = source;
        while (layer != null && visited.add(layer)) {
            layer = inspect(ProxyChain.target(layer), unsupported);
        }
        if (router == null) {
            targets.put(DEFAULT, source);
        }
    }

    /** Returns the DataSource that the layer wraps, or null. */
    private Object inspect(Object layer, Consumer<Class<?>> unsupported) {
        if (layer instanceof AbstractRoutingDataSource spring) {
            Map<Object, DataSource> all = new HashMap<>(spring.getResolvedDataSources());
            DataSource fallback = spring.getResolvedDefaultDataSource();
            if (fallback != null && !all.containsValue(fallback)) {
                all.put("(default)", fallback);
            }
            addTargets(layer, all, unsupported);
            return null;
        }
        // The DynamicRoutingDataSource of the dynamic-datasource library.
        if (Getters.has(layer, "determineDataSource") && Getters.call(layer, "getDataSources") instanceof Map<?, ?> all) {
            addTargets(layer, all, unsupported);
            return null;
        }
        String type = layer.getClass().getName();
        dependsOnThread |= layer instanceof UserCredentialsDataSourceAdapter || !PLAIN.matcher(type).matches();
        Set<Object> wrapped = layer instanceof LazyConnectionDataSourceProxy lazy ? Set.of(lazy.getTargetDataSource()) : wrappedBy(layer);
        if (wrapped.size() > 1 || layer instanceof ShardingKeyDataSourceAdapter || type.contains(".shardingsphere.")) {
            unsupported.accept(layer.getClass());
            return null;
        }
        return wrapped.stream().findFirst().orElse(null);
    }

    /** Reads fields, because DataSource.unwrap follows only a router's current choice. */
    private static Set<Object> wrappedBy(Object layer) {
        Set<Object> found = Collections.newSetFromMap(new IdentityHashMap<>());
        ReflectionUtils.doWithFields(layer.getClass(), field -> {
            Object value = field.get(layer);
            Object items = value instanceof Map<?, ?> map ? map.values() : value;
            items = items instanceof Collection<?> collection ? collection.toArray() : items;
            (items instanceof Object[] array ? Arrays.stream(array) : Stream.ofNullable(items)).filter(DataSource.class::isInstance).forEach(found::add);
        }, field -> !Modifier.isStatic(field.getModifiers()) && field.trySetAccessible());
        return found;
    }

    private void addTargets(Object layer, Map<?, ?> all, Consumer<Class<?>> unsupported) {
        router = layer;
        dependsOnThread = true;
        all.forEach((key, target) -> {
            Routing child = new Routing((DataSource) target, unsupported);
            children.put(target, child);
            child.targets.forEach((name, leaf) -> targets.put(key + (child.router == null ? "" : "/" + name), leaf));
        });
    }

    /** Reports whether an aspect can influence the connection. */
    boolean dependsOnThread() {
        return dependsOnThread;
    }

    Map<String, DataSource> targets() {
        return targets;
    }

    DataSource current() {
        if (router == null) {
            return source;
        }
        Object target = Getters.call(router, router instanceof AbstractRoutingDataSource ? "determineTargetDataSource" : "determineDataSource");
        return children.containsKey(target) ? children.get(target).current() : (DataSource) target;
    }

    /** Returns the current target, or null if the thread has no routing key. */
    DataSource selected() {
        try {
            return router instanceof AbstractRoutingDataSource && Getters.call(router, "determineCurrentLookupKey") == null ? null : current();
        } catch (RuntimeException e) {
            LogFactory.getLog(Routing.class).trace("The routing data source has no valid key", e);
            return null;
        }
    }
}
