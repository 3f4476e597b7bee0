package io.github.locksteptx.internal;

import static io.github.locksteptx.internal.StoreIdentity.BEHIND;
import static io.github.locksteptx.internal.StoreIdentity.EMPTY;
import static io.github.locksteptx.internal.StoreIdentity.FOREIGN;
import static io.github.locksteptx.internal.StoreIdentity.RECOVERING;
import static io.github.locksteptx.internal.StoreIdentity.UNCONFIRMED;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import io.github.locksteptx.internal.Store.Check;
import io.github.locksteptx.internal.StoreIdentity.Problem;
import io.github.locksteptx.internal.StoreTable.State;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Presents all databases of the participant to coordinators as one, and serves the requests that bind, check and recover it. */
final class Stores {
    static final String PATH = "/lockstep/store";

    /** The worst cause comes last. */
    private static final List<String> SEVERITY = List.of(RECOVERING, UNCONFIRMED, BEHIND, EMPTY, FOREIGN);

    /** This is empty if the check is turned off. */
    private final List<Store> all;

    @JsonIgnoreProperties(ignoreUnknown = true)
    record Request(@JsonProperty("do") String action, StoreIdentity identity, String token, String server) { }

    @JsonInclude(JsonInclude.Include.NON_NULL)
    record Report(StoreIdentity identity, Problem problem, String server, @JsonProperty("new_server") boolean newServer, boolean found) { }

    /** The claims of one HTTP request. */
    final class Exchange {
        private final Set<String> ids = ConcurrentHashMap.newKeySet();

        /** Makes every later transaction of this process check the claim, which may be null. */
        void hear(StoreClaim claim) {
            if (claim != null && !all.isEmpty()) {
                all.forEach(store -> store.hear(claim));
                ids.add(claim.position().id());
            }
        }

        /** Returns the values of the response's header. Call it after the request's transactions have ended. */
        List<String> answers() {
            return ids.stream().map(id -> {
                List<StoreClaim> parts = all.stream().map(store -> store.memory().answer(id)).toList();
                return new StoreClaim(parts.stream().map(StoreClaim::position).reduce(StorePosition::merge).orElseThrow(),
                        parts.stream().flatMap(part -> part.challenges().stream()).toList(), false).toString();
            }).toList();
        }
    }

    Stores(List<Store> all) {
        this.all = all;
        all.forEach(store -> store.open(all));
    }

    Exchange newExchange() {
        return new Exchange();
    }

    /**
     * Throws 503 unless every database may serve a request that is not a call.
     * The CLI sends no claim and cannot meet a challenge, so it need not wait for the confirmation.
     */
    void require(StoreClaim claim, boolean alsoInRecovery) {
        for (Store store : all) {
            Check check = store.checkIfRegistered(claim, false);
            if (check != null && check.is(UNCONFIRMED) && claim == null) {
                check = new Check(check.found(), check.required(), check.want());
            }
            if (check != null && check.problem() != null && !(check.is(RECOVERING) && (alsoInRecovery || claim != null && claim.recovery()))) {
                throw check.problem().exception();
            }
        }
    }

    /** Makes the writes of such a request part of the position. */
    void witness(StoreClaim claim) {
        all.forEach(store -> store.witness(store.checkIfRegistered(claim, false)));
    }

    Report serve(Request in, StoreClaim claim) {
        if (all.isEmpty()) {
            throw new ProtocolException(501, "lockstep.participant.check-database is off");
        }
        try {
            List<String> tokens = new ArrayList<>();
            switch (Objects.toString(in.action(), "")) {
                case "check" -> all.forEach(store -> check(store, claim));
                case "bind" -> bind(valid(in.identity()));
                case "leave-token" -> all.forEach(store -> store.table().leaveToken(Call.id("token", in.token(), 64)));
                case "find-token" -> tokens.add(Call.id("token", in.token(), 64));
                case "admit" -> all.forEach(store -> store.table().admit(Objects.toString(in.server(), "")));
                case "begin" -> all.forEach(store -> begin(store, valid(in.identity())));
                case "finish" -> finish(valid(in.identity()), claim);
                default -> throw ProtocolException.invalid("do", "is not an action of this participant");
            }
            Check worst = all.stream().map(store -> store.check(claim, false))
                    .max(Comparator.comparingInt(Stores::severity).thenComparingLong(check -> -check.found().identity().intactMillis())).orElseThrow();
            List<State> states = all.stream().map(store -> store.table().read(tokens)).toList(); // One read must give both the token and the server.
            return new Report(worst.found().identity(), worst.problem(), String.join(" ", states.stream().map(State::serverHash).toList()),
                    !states.stream().allMatch(State::recorded), states.stream().anyMatch(state -> tokens.stream().anyMatch(state::hasToken)));
        } catch (RuntimeException e) {
            throw StoreTable.isMissing(e) ? new ProtocolException(501, "create " + StoreTable.NAME + ", and grant SELECT, INSERT and UPDATE on it") : e;
        }
    }

    private static int severity(Check check) {
        return check.problem() == null ? -2 : SEVERITY.indexOf(check.problem().cause());
    }

    private static StoreIdentity valid(StoreIdentity identity) {
        if (identity == null || identity.generation() < 1) {
            throw ProtocolException.invalid("identity.generation", "must be positive");
        }
        Call.id("identity.id", identity.id(), 64);
        return identity;
    }

    /** Stores the verdict "behind", so that it outlasts this process and stops the others. A foreign database may be right for its own region. */
    private void check(Store store, StoreClaim claim) {
        store.memory().expect(claim != null ? claim.position().id() : store.table().read(List.of()).identity().id());
        Check check = store.check(claim, false);
        if (check.is(BEHIND)) { // A read-only standby may still be replaying its log. Only a read after its promotion proves a loss.
            store.table().requireWritable();
            check = store.check(claim, false);
        }
        State found = check.found();
        // Each routing target keeps a lane of its own in the position, so that an emptied target is never taken for a new one.
        boolean hasLane = check.want().lanes().keySet().stream().anyMatch(store::owns);
        if (check.is(BEHIND) && !found.identity().mark().equals(BEHIND)) {
            store.table().replaceIdentity(found, found.identity().marked(BEHIND, check.problem().detail(), store.intactUntil(found, check.want())));
        } else if (all.size() > 1 && check.is(EMPTY) && !hasLane) {
            addTarget(store, check);
        } else if (all.size() > 1 && !(hasLane && check.required().lanes().keySet().stream().allMatch(store::owns))) {
            store.witness(check);
        }
    }

    /** Gives a new routing target the identity and the tokens of the others. If it should have had commits after all, a later claim names them. */
    private void addTarget(Store added, Check check) {
        StorePosition want = check.want();
        all.stream().map(store -> store.table().read(want.lanes().keySet())).filter(other -> other.identity().judge(want.lanes(), want) == null)
                .findFirst().ifPresent(other -> {
                    other.lanes().keySet().stream().filter(other::hasToken).forEach(added.table()::leaveToken);
                    added.table().replaceIdentity(check.found(), other.identity());
                    added.table().admitHere(); // It was empty, so it is no copy.
                });
    }

    /** The first database that has an identity decides it for the others. */
    private void bind(StoreIdentity offered) {
        all.forEach(store -> store.table().requireWritable());
        for (Store store : all) {
            State found = store.table().read(List.of());
            if (found.stored().isEmpty()) {
                store.table().replaceIdentity(found, all.stream().map(other -> other.table().read(List.of()).identity())
                        .filter(identity -> !identity.id().isEmpty()).findFirst().orElse(offered));
                store.table().admitHere(); // It had no identity, so it has no copy yet.
            }
        }
    }

    private static void begin(Store store, StoreIdentity next) {
        StoreMemory.Requirement requirement = store.memory().requirement();
        State found = store.table().read(requirement.lanes());
        StoreIdentity stored = found.identity();
        if (!stored.id().equals(next.id()) || stored.generation() < next.generation()) {
            // The times of another database say nothing about this one's transactions.
            long otherwise = stored.id().isEmpty() ? 0 : 1; // 0 means that it never had any, and 1 precedes all of them.
            long intact = stored.id().equals(next.id()) ? store.intactUntil(found, requirement.of(stored.id())) : otherwise;
            store.table().replaceIdentity(found, next.marked(RECOVERING, "", intact));
            store.table().admitHere(); // No copy has this generation yet.
        }
        store.memory().expect(next.id());
    }

    private void finish(StoreIdentity recovered, StoreClaim claim) {
        for (Store store : all) {
            Check check = store.check(claim, false);
            StoreIdentity stored = check.found().identity();
            if (!stored.id().equals(recovered.id()) || stored.generation() != recovered.generation()) {
                throw new ProtocolException(409, "the database has changed since this recovery began");
            }
            if (check.is(RECOVERING)) {
                store.table().replaceIdentity(check.found(), stored.marked("", "", 0));
            } else if (check.problem() != null) {
                throw check.problem().exception();
            }
        }
        witness(claim); // A backup from the middle of the recovery must not pass for a later one.
    }
}
