package io.github.locksteptx.internal;

import com.fasterxml.jackson.core.JsonProcessingException;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.sql.SQLException;
import java.util.Collection;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.LongSupplier;
import java.util.stream.Stream;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.core.ResultSetExtractor;

/** Reads and writes lockstep_store, as the Go SDK does. It has one row for the database's identity, and one for each lane. */
final class StoreTable {
    static final String NAME = "lockstep_store";

    private static final String ANY_SERVER = "any";
    private static final String IDENTITY_ROW = "identity";
    /** Its count is the Unix time in milliseconds before which cleanup may have deleted the rows of gids without a time. */
    private static final String KEPT_SINCE_ROW = "kept-since";
    private static final String COLUMNS = "name, commits, written_ms, detail";
    private static final Set<String> MISSING_STATES = Set.of("42P01", "42501", "3F000", "42S02");
    private static final Set<Integer> MYSQL_DENIED = Set.of(1044, 1142);

    private final Database db;
    private final String table;

    /**
     * What one statement has read.
     *
     * @param stored the identity's text, or "" if there is none
     * @param server changes when the connection reaches another server, and on PostgreSQL also after a restart
     */
    record State(StoreIdentity identity, String stored, Map<String, Long> lanes, Map<String, Long> writtenMillis, String server) {
        /** The Go SDK computes the same, because it may share the table. */
        String serverHash() {
            try {
                return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(server.getBytes(StandardCharsets.UTF_8)), 0, 12);
            } catch (NoSuchAlgorithmException e) {
                throw new IllegalStateException("every Java platform has SHA-256", e);
            }
        }

        /** Reports whether this is the one server on which the database may take calls. */
        boolean recorded() {
            return identity.server().equals(serverHash());
        }

        boolean admitted() {
            return identity.server().equals(ANY_SERVER) || recorded();
        }

        /** A token is a lane that a coordinator has left in every routing target. */
        boolean hasToken(String lane) {
            return lanes.containsKey(lane) && writtenMillis.get(lane) == 0;
        }
    }

    StoreTable(Database db) {
        this.db = db;
        table = db.table(NAME);
    }

    /** Reports whether the table is missing, or the database user may not use it. */
    static boolean isMissing(RuntimeException e) {
        return Failures.causes(e).stream().anyMatch(cause -> cause instanceof SQLException sql
                && (MISSING_STATES.contains(String.valueOf(sql.getSQLState())) || MYSQL_DENIED.contains(sql.getErrorCode())));
    }

    /** Sees every commit that has returned. */
    State read(Collection<String> lanes) {
        return db.readLatest(jdbc -> read(jdbc, lanes));
    }

    State read(JdbcTemplate jdbc, Collection<String> lanes) {
        String server = db.postgres() ? "extract(epoch FROM pg_postmaster_start_time())::text || ':' || current_database() || ':' || tableoid"
                : "concat(@@hostname, ':', @@port, ':', @@server_id /*!50700 , ':', @@server_uuid */, ':" + table + "')";
        ResultSetExtractor<State> extract = rows -> {
            Map<String, Long> counts = new HashMap<>();
            Map<String, Long> written = new HashMap<>();
            String stored = "";
            String reached = "";
            while (rows.next()) {
                reached = rows.getString(5);
                if (rows.getString(1).equals(IDENTITY_ROW)) {
                    stored = rows.getString(4);
                } else {
                    counts.put(rows.getString(1), rows.getLong(2));
                    written.put(rows.getString(1), rows.getLong(3));
                }
            }
            return new State(decode(stored), stored, counts, written, reached);
        };
        return jdbc.query("SELECT " + COLUMNS + ", " + server + " FROM " + table + " WHERE name IN (?" + ", ?".repeat(lanes.size()) + ")", extract,
                Stream.concat(Stream.of(IDENTITY_ROW), lanes.stream()).toArray());
    }

    /** Lets the database take calls on the server that a read reaches, if {@code servers} has its hash, or on any server. */
    void admit(String servers) {
        State found = read(List.of());
        String server = servers.equals(ANY_SERVER) ? ANY_SERVER : found.serverHash();
        if (!found.stored().isEmpty() && servers.contains(server) && !found.identity().server().equals(server)) {
            replaceIdentity(found, found.identity().on(server));
        }
    }

    /** Admits the present server. The database must have an identity that no copy can have yet. */
    void admitHere() {
        admit(read(List.of()).serverHash());
    }

    private static StoreIdentity decode(String stored) {
        try {
            StoreIdentity identity = stored.isEmpty() ? StoreIdentity.of("") : Json.PROTOCOL.readValue(stored, StoreIdentity.class);
            return identity == null ? StoreIdentity.of("(unreadable)") : identity;
        } catch (JsonProcessingException e) {
            return StoreIdentity.of("(unreadable)");
        }
    }

    /** Stores an identity if the previous one is still as it was read. */
    void replaceIdentity(State was, StoreIdentity next) {
        String text = Json.PROTOCOL.valueToTree(next).toString();
        if (cleaned()) { // Every backup that has this identity then has the time too, even if the participant never cleans again.
            startKeptSince();
        }
        db.inTransaction(() -> was.stored().isEmpty() ? db.insertIfAbsent(NAME, COLUMNS, IDENTITY_ROW, next.generation(), 0, text)
                : db.jdbc().update("UPDATE " + table + " SET commits = ?, detail = ? WHERE name = ? AND detail = ?",
                        next.generation(), text, IDENTITY_ROW, was.stored()) > 0);
    }

    void leaveToken(String token) {
        db.inTransaction(() -> db.insertIfAbsent(NAME, COLUMNS, token, 1, 0, ""));
    }

    /**
     * Call it before raising a floor, so that a floor without the row is always an older release's. That release's retention is unknown,
     * so it may have deleted any row written until now. The row is added only once, so later branches are not in doubt.
     */
    void startKeptSince() {
        long millis = cleaned() ? System.currentTimeMillis() : 0;
        unlessMissing(() -> db.inTransaction(() -> {
            db.insertIfAbsent(NAME, COLUMNS, KEPT_SINCE_ROW, millis, 0, "");
            return millis;
        }));
    }

    private boolean cleaned() {
        return db.readLatest(jdbc -> jdbc.queryForObject("SELECT count(*) FROM " + db.table("lockstep_fence") + " WHERE floor_ms > 0", Long.class)) > 0;
    }

    /** Call it before deleting rows by age. A recovery must not replay a branch only because its rows were cleaned. */
    void raiseKeptSince(long millis) {
        unlessMissing(() -> db.inTransaction(() -> {
            db.insertIfAbsent(NAME, COLUMNS, KEPT_SINCE_ROW, millis, 0, "");
            db.jdbc().update("UPDATE " + table + " SET commits = greatest(commits, ?) WHERE name = ?", millis, KEPT_SINCE_ROW);
            return millis;
        }));
    }

    long keptSince(long unlessRecorded) {
        return unlessMissing(() -> read(List.of(KEPT_SINCE_ROW)).lanes().getOrDefault(KEPT_SINCE_ROW, unlessRecorded));
    }

    /** A database without the table is never recovered. */
    private static long unlessMissing(LongSupplier work) {
        try {
            return work.getAsLong();
        } catch (RuntimeException e) {
            if (!isMissing(e)) {
                throw e;
            }
            return 0;
        }
    }

    /** Throws unless the database user may raise lanes. */
    void requireWritable() {
        db.inTransaction(() -> db.jdbc().update("UPDATE " + table + " SET commits = commits WHERE 1 = 0"));
    }

    /** Runs in a call's transaction, which must roll back unless the lane had the count. */
    boolean raise(JdbcTemplate jdbc, String lane, long count) {
        String insert = "INSERT INTO " + table + (db.postgres() ? " AS t (" : " (") + COLUMNS + ") VALUES (?, 1, ?, '')";
        long now = System.currentTimeMillis();
        if (db.postgres()) { // An UPDATE would scan the small table, so that any two serializable calls would conflict.
            return jdbc.queryForObject(insert + " ON CONFLICT (name) DO UPDATE SET commits = t.commits + 1, written_ms = excluded.written_ms RETURNING commits",
                    Long.class, lane, now) == count + 1;
        }
        return 1 == (count == 0 ? jdbc.update(insert, lane, now)
                : jdbc.update("UPDATE " + table + " SET commits = commits + 1, written_ms = ? WHERE name = ? AND commits = ?", now, lane, count));
    }

    /** Returns the time of the last commit that the database is known to have. A lane that lacks commits was last written before the loss. */
    long intactUntil(State found, StorePosition want, boolean keptServing) {
        if (!found.identity().mark().isEmpty()) {
            return found.identity().intactMillis();
        }
        List<Long> lacking = found.lanes().keySet().stream().filter(lane -> found.lanes().get(lane) < want.count(lane))
                .map(found.writtenMillis()::get).sorted().toList();
        if (lacking.isEmpty() && keptServing) {
            return 1; // That precedes every transaction.
        }
        return lacking.isEmpty() ? db.readLatest(jdbc -> jdbc.queryForObject("SELECT coalesce(max(written_ms), 0) FROM " + table, Long.class)) : lacking.get(0);
    }
}
