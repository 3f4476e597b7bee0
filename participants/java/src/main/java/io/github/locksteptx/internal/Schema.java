package io.github.locksteptx.internal;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.io.ByteArrayResource;
import org.springframework.core.io.ClassPathResource;
import org.springframework.jdbc.core.ConnectionCallback;
import org.springframework.jdbc.datasource.init.ScriptUtils;

/** Creates and checks the barrier's tables. */
final class Schema {
    private static final List<String> FORMATS = List.of("barrier", "open-tries");
    private static final int VERSION = 1;

    private Schema() { }

    /** Runs no DDL if the tables are current, so a user with only data privileges can start. */
    static void prepare(Database db, boolean sharded, boolean withStore) {
        if (!checkVersions(db) || sharded && !hasTable(db, "lockstep_routed_try")) {
            run(db, "schema");
        }
        if (withStore) {
            prepareStore(db);
        }
        new Fences(db).all(); // throws if a row is missing
        if (!db.postgres() && count(db, "SELECT count(*) FROM information_schema.columns WHERE table_schema = ? AND table_name = 'barrier' "
                + "AND column_name IN ('gid', 'branch_id') AND collation_name = 'utf8mb4_bin' AND is_nullable = 'NO'", db.schema()) != 2) {
            throw new IllegalStateException(db.table("barrier") + " may treat different gids as equal; change its columns gid and branch_id to "
                    + "varchar(128) COLLATE utf8mb4_bin NOT NULL, or set lockstep.participant.schema to a new schema");
        }
    }

    /** The participant works without this table, and {@link Store} warns if it is missing. */
    private static void prepareStore(Database db) {
        version(db, "participant-store");
        try {
            if (!hasTable(db, StoreTable.NAME)) {
                run(db, "store");
            }
        } catch (RuntimeException e) {
            LogFactory.getLog(Schema.class).warn(db.table(StoreTable.NAME) + " was not created: " + NestedExceptionUtils.getMostSpecificCause(e).getMessage());
        }
    }

    /** Reports whether every format has its marker. It throws if one is newer than this starter. */
    private static boolean checkVersions(Database db) {
        if (!hasTable(db, "lockstep_format")) {
            return false;
        }
        return FORMATS.stream().map(format -> version(db, format)).filter(version -> version != VERSION).toList().isEmpty();
    }

    /** Returns 0 if the format has no marker. It throws if it is newer than this starter. */
    private static long version(Database db, String format) {
        long version = count(db, "SELECT coalesce(max(version), 0) FROM " + db.table("lockstep_format") + " WHERE name = ?", format);
        if (version > VERSION) {
            throw new IllegalStateException("The format " + format + " in schema " + db.schema() + " has version " + version
                    + ", and this starter supports " + VERSION + "; upgrade the starter. Nothing was changed");
        }
        return version;
    }

    static String script(Database db, String name) {
        return name + (db.postgres() ? "-postgresql.sql" : "-mysql.sql");
    }

    private static void run(Database db, String name) {
        ClassPathResource file = new ClassPathResource("lockstep/" + script(db, name), Schema.class.getClassLoader());
        try {
            byte[] script = file.getContentAsString(StandardCharsets.UTF_8).replace("dtm_barrier", db.schema()).getBytes(StandardCharsets.UTF_8);
            db.inLongTransaction(() -> db.jdbc().execute((ConnectionCallback<Void>) connection -> {
                ScriptUtils.executeSqlScript(connection, new ByteArrayResource(script, file.getPath()));
                return null;
            }));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static boolean hasTable(Database db, String name) {
        return count(db, "SELECT count(*) FROM information_schema.tables WHERE table_schema = ? AND table_name = ?", db.schema(), name) > 0;
    }

    private static long count(Database db, String sql, Object... args) {
        return db.jdbc().queryForObject(sql, Long.class, args);
    }
}
