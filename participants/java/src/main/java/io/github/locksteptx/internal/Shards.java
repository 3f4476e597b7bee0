package io.github.locksteptx.internal;

import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.apache.commons.logging.LogFactory;
import org.springframework.dao.DataAccessException;

/** The participant's databases. Each has its own barrier tables. Without a routing data source there is one. */
final class Shards {
    private final DataSource primary;
    private final Routing routing;
    private final Map<DataSource, Shard> served = new LinkedHashMap<>();
    private final Set<DataSource> ignored = new HashSet<>();
    private final Stores stores;

    /** A database. Only {@code applicationBarrier} uses the application's transaction; the other members connect to it directly. */
    record Shard(String name, Database db, Fences fences, Barrier barrier, Barrier applicationBarrier, Store store, LockWaits waits) {
        /** Passes a call through one of the two barriers. {@code transaction} must run its argument in a new transaction of that barrier's database. */
        Barrier.Entry pass(Barrier through, Call call, Function<Supplier<Barrier.Entry>, Barrier.Entry> transaction, Consumer<Barrier.Entry> business) {
            return waits.run(call, lockMillis -> store.guard(call, lastStep -> transaction.apply(() -> {
                Barrier.Entry entry = through.run(call, lockMillis.getAsLong(), business);
                lastStep.accept(through.db());
                return entry;
            })));
        }
    }

    /** Prepares the tables. {@code methods} names the TCC methods in errors. */
    Shards(DataSource primary, ParticipantProperties settings, String methods) {
        this.primary = primary;
        routing = new Routing(primary, type -> settings.checks().refuseUnlessLenient("The TCC methods " + methods + " use " + type.getName()
                + ", which may send them to another database than their barrier; route with an AbstractRoutingDataSource"));
        List<String> keys = keys(settings);
        boolean several = keys.stream().map(routing.targets()::get).distinct().count() > 1;
        for (String key : keys) {
            served.computeIfAbsent(routing.targets().get(key), target -> open(key, target, several, settings));
        }
        served.values().forEach(shard -> Schema.prepare(shard.db(), several, settings.checkDatabase()));
        stores = new Stores(settings.checkDatabase() ? served.values().stream().map(Shard::store).toList() : List.of());
        ignored.addAll(routing.targets().values());
        ignored.removeAll(served.keySet());
    }

    private List<String> keys(ParticipantProperties settings) {
        List<String> all = List.copyOf(routing.targets().keySet());
        if (all.isEmpty() || !all.containsAll(settings.routingKeys())) {
            throw new IllegalStateException("lockstep.participant.routing-keys must name targets of the primary DataSource, which has " + all);
        }
        if (!settings.routingKeys().isEmpty()) {
            return settings.routingKeys();
        }
        List<String> writable = all.stream().filter(key -> all.size() == 1 || !connect(key, settings).readOnly()).toList();
        if (writable.size() < all.size()) {
            String problem = "Of the routing targets " + all + ", only " + writable + " are writable; "
                    + "list the targets that TCC methods use in lockstep.participant.routing-keys";
            if (writable.size() != 1) {
                throw new IllegalStateException(problem);
            }
            LogFactory.getLog(Shards.class).warn(problem + ". The others are treated as read replicas");
        }
        return writable;
    }

    private Database connect(String key, ParticipantProperties settings) {
        try {
            return new Database(routing.targets().get(key), settings.schema(), settings.timeout());
        } catch (DataAccessException | IllegalStateException e) {
            throw new IllegalStateException("Lockstep cannot use the database " + key + ": " + e.getMessage()
                    + (routing.targets().size() > 1 ? ". If no TCC method uses it, list the others in lockstep.participant.routing-keys" : ""), e);
        }
    }

    private Shard open(String key, DataSource target, boolean several, ParticipantProperties settings) {
        Database db = connect(key, settings);
        Fences fences = new Fences(db);
        Barrier barrier = new Barrier(db, fences);
        Database routed = db.through(primary);
        return new Shard(key, db, fences, barrier, target == primary ? barrier : new Barrier(routed, new Fences(routed)),
                new Store(db, several ? key : null), new LockWaits(settings.lockWait()));
    }

    Stores stores() {
        return stores;
    }

    DataSource primary() {
        return primary;
    }

    Routing routing() {
        return routing;
    }

    List<Shard> all() {
        return List.copyOf(served.values());
    }

    Shard current() {
        Shard shard = served.get(routing.current());
        if (shard == null) {
            throw new ProtocolException(500, "the call was routed to a database without a barrier, so nothing was run; "
                    + "check lockstep.participant.routing-keys, and restart after adding a target");
        }
        return shard;
    }

    /** Runs in a call's transaction. Reports false if the call would end a try of another database that shares the barrier. */
    boolean keepsDatabase(Shard shard, Call call) {
        return served.size() == 1 || new RoutedTries(shard.db().through(primary)).enter(call);
    }

    /** Reports whether the thread asks for another shard. Reads that ask for a replica stay in the transaction, as usual in Spring. */
    boolean selectsOtherThan(Shard shard) {
        DataSource selected = routing.selected();
        return selected != null && !ignored.contains(selected) && served.get(selected) != shard;
    }
}
