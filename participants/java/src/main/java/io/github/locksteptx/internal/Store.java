package io.github.locksteptx.internal;

import static io.github.locksteptx.internal.StoreIdentity.RECOVERING;
import static io.github.locksteptx.internal.StoreIdentity.UNCONFIRMED;

import io.github.locksteptx.internal.StoreIdentity.Problem;
import io.github.locksteptx.internal.StoreMemory.Lane;
import io.github.locksteptx.internal.StoreMemory.Requirement;
import io.github.locksteptx.internal.StoreTable.State;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.Function;
import org.apache.commons.logging.LogFactory;

/**
 * Keeps calls away from a database that is not the registered one, or lacks a commit that it has acknowledged.
 * The protocol and the argument are the Go SDK's; see docs/adr/0016-participant-databases.md.
 *
 * <p>The targets of a routing data source share one identity. A lane's prefix names its target, and only that target must have it.
 */
final class Store {
    private static final Problem WAITING = new Problem(UNCONFIRMED, "no coordinator has checked its database since it connected; repeat the request");
    private static final Problem CHANGED = new Problem(StoreIdentity.BEHIND, "it changed during the transaction, or lacks this process's last commit");

    private final Database db;
    private final StoreTable table;
    private final StoreMemory memory;
    private final String prefix;
    private final List<Store> others = new ArrayList<>();

    /** A database as one request has found it. {@code want} has the lanes of {@code required} that are not another target's. */
    record Check(State found, StorePosition required, StorePosition want, Problem problem) {
        Check(State found, StorePosition required, StorePosition want) {
            this(found, required, want, found.identity().judge(found.lanes(), want));
        }

        boolean is(String cause) {
            return problem != null && problem.cause().equals(cause);
        }

        /** Reports whether the database is registered and has every commit that is required of it. */
        boolean current() {
            return !want.id().isEmpty() && (problem == null || is(RECOVERING));
        }
    }

    /** {@code key} is null unless the participant has several targets. */
    Store(Database db, String key) {
        this.db = db;
        table = new StoreTable(db);
        prefix = key == null ? "" : UUID.nameUUIDFromBytes(key.getBytes(StandardCharsets.UTF_8)).toString().substring(0, 8) + ".";
        memory = new StoreMemory(prefix);
    }

    /** Call it once, after the migration. */
    void open(List<Store> all) {
        all.stream().filter(store -> store != this).forEach(others::add);
        try {
            memory.expect(table.read(List.of()).identity().id());
        } catch (RuntimeException e) {
            if (!StoreTable.isMissing(e)) {
                throw e;
            }
            LogFactory.getLog(Store.class).warn("Lockstep will not notice if this database is restored or replaced, because it cannot read "
                    + db.table(StoreTable.NAME) + ". Run the starter's script lockstep/" + Schema.script(db, "store")
                    + ", and grant SELECT, INSERT and UPDATE on that table");
        }
    }

    StoreTable table() {
        return table;
    }

    StoreMemory memory() {
        return memory;
    }

    boolean owns(String lane) {
        return lane.startsWith(prefix);
    }

    void hear(StoreClaim claim) {
        memory.hear(claim.position().only(lane -> others.stream().noneMatch(other -> other.owns(lane))), claim.challenges());
    }

    /** Judges the database for a request. {@code claim} is null if it has none, and must otherwise have been heard. */
    Check check(StoreClaim claim, boolean fromCoordinator) {
        Requirement requirement = memory.requirement();
        State found = table.read(requirement.lanes());
        String id = claim != null ? claim.position().id() : requirement.expected().isEmpty() ? found.identity().id() : requirement.expected();
        StorePosition required = requirement.of(id);
        StorePosition want = required.only(lane -> owns(lane) || found.lanes().containsKey(lane) || !inAnotherTarget(lane));
        Check check = new Check(found, required, want);
        return check.current() && !memory.mayUse(id, found, claim != null, fromCoordinator) ? new Check(found, required, want, WAITING) : check;
    }

    /** A lane has no known prefix if its target had another key, or was the only one. The target that has it checks its count. */
    private boolean inAnotherTarget(String lane) {
        return others.stream().map(other -> other.table.read(List.of(lane))).anyMatch(there -> there.lanes().containsKey(lane) && !there.hasToken(lane));
    }

    /** The same, but returns null if the database is not registered, and throws 503 if its table has gone. */
    Check checkIfRegistered(StoreClaim claim, boolean fromCoordinator) {
        try {
            return memory.requirement().applies() ? check(claim, fromCoordinator) : null;
        } catch (RuntimeException e) {
            throw StoreTable.isMissing(e) ? new Problem(StoreIdentity.EMPTY, "it cannot read " + db.table(StoreTable.NAME)).exception() : e;
        }
    }

    /** Runs a call's transaction, which must pass its database to the consumer as its last step. */
    <T> T guard(Call call, Function<Consumer<Database>, T> transaction) {
        StoreClaim claim = call.claim();
        Check check = checkIfRegistered(claim, call.own().epoch() != 0);
        if (check == null || check.want().id().isEmpty()) {
            return transaction.apply(inside -> { });
        }
        boolean trusted = check.problem() == null || check.is(RECOVERING) && claim != null && claim.recovery();
        // A cancel is right whatever the database has lost, and a confirm succeeds only if it finds its try.
        if (!trusted && (!check.is(RECOVERING) || call.op().equals(Call.TRY))) {
            throw check.problem().exception();
        }
        try {
            return commit(check, transaction);
        } catch (RuntimeException e) {
            if (Reply.status(Failures.classify(call, e)) >= 500 && (trusted || Database.rolledBack(e))) {
                throw e;
            }
            if (!trusted) {
                throw check.problem().exception();
            }
            requireUnchanged(check, check.want(), table.read(check.want().lanes().keySet())); // A refusal is final, and may come from another server.
            throw e;
        }
    }

    /** Returns the time of the last commit before which the database is known to lack none. */
    long intactUntil(State found, StorePosition want) {
        return table.intactUntil(found, want, keptServing(found, want));
    }

    /**
     * Reports whether the database lacks commits although this process has seen no loss in it.
     * Another copy has then made them, possibly long before this one's last commit.
     */
    private boolean keptServing(State found, StorePosition want) {
        StoreMemory.Commit last = memory.last();
        if (last == null || !last.server().equals(found.server()) || last.position().generation() != found.identity().generation()) {
            return false;
        }
        StorePosition own = want.only(lane -> owns(lane) || others.stream().noneMatch(other -> other.owns(lane)) && !inAnotherTarget(lane));
        return new Check(found, own, own).is(StoreIdentity.BEHIND)
                && new Check(table.read(last.position().lanes().keySet()), last.position(), last.position()).current();
    }

    /** Commits nothing but a lane, so that a backup from before the preceding writes is noticed. */
    void witness(Check check) {
        if (check != null && check.current()) {
            Database.retryConflicts(() -> commit(check, last -> db.inOneTransaction(() -> {
                TransactionGuard.install(db);
                last.accept(db);
                return null;
            })));
        }
    }

    /** Checks the database again on the transaction's own connection, and raises a lane. */
    private <T> T commit(Check check, Function<Consumer<Database>, T> transaction) {
        Lane lane = memory.takeLane(check.found().identity()); // before the transaction's snapshot, which must have the lane's last commit
        AtomicBoolean raised = new AtomicBoolean();
        AtomicBoolean checked = new AtomicBoolean();
        T result;
        try {
            result = transaction.apply(inside -> {
                if (!db.inSerializableTransaction()) { // There, any two calls would conflict over their lanes.
                    requireUnchanged(check, check.want(), table.read(inside.jdbc(), check.want().lanes().keySet()));
                    checked.set(true);
                }
                raised.set(true);
                if (!table.raise(inside.jdbc(), lane.name(), lane.count())) {
                    throw CHANGED.exception();
                }
            });
        } catch (RuntimeException e) {
            if (!raised.get() || Database.rolledBack(e)) { // A lane whose count is unknown is never used again.
                memory.giveBack(lane);
            }
            throw e;
        }
        if (!checked.get()) { // A database that has this commit and the earlier ones had those when it made this one.
            StorePosition want = check.want().merge(lane.raised());
            requireUnchanged(check, want, table.read(want.lanes().keySet()));
        }
        // That drops other targets' lanes here, but those targets still require them.
        memory.committed(lane, check.found().server(), check.required());
        return result;
    }

    private static void requireUnchanged(Check before, StorePosition want, State now) {
        if (!new Check(now, want, want).current() || !now.identity().equals(before.found().identity()) || !now.server().equals(before.found().server())) {
            throw CHANGED.exception();
        }
    }
}
