package io.github.locksteptx.internal;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.util.List;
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
    static void prepare(Database db, boolean sharded) {
        if (!checkVersions(db) || sharded && !hasTable(db, "lockstep_routed_try")) {
            create(db);
        }
        new Fences(db).all(); // throws if a row is missing
        if (!db.postgres() && count(db, "SELECT count(*) FROM information_schema.columns WHERE table_schema = ? AND table_name = 'barrier' "
                + "AND column_name IN ('gid', 'branch_id') AND collation_name = 'utf8mb4_bin' AND is_nullable = 'NO'", db.schema()) != 2) {
            throw new IllegalStateException(db.table("barrier") + " may treat different gids as equal; change its columns gid and branch_id to "
                    + "varchar(128) COLLATE utf8mb4_bin NOT NULL, or set lockstep.participant.schema to a new schema");
        }
    }

    /** Reports whether every format has its marker. It throws if one is newer than this starter. */
    private static boolean checkVersions(Database db) {
        if (!hasTable(db, "lockstep_format")) {
            return false;
        }
        boolean marked = true;
        for (String format : FORMATS) {
            long version = count(db, "SELECT coalesce(max(version), 0) FROM " + db.table("lockstep_format") + " WHERE name = ?", format);
            if (version > VERSION) {
                throw new IllegalStateException("The format " + format + " in schema " + db.schema() + " has version " + version
                        + ", and this starter supports " + VERSION + "; upgrade the starter. Nothing was changed");
            }
            marked &= version == VERSION;
        }
        return marked;
    }

    private static void create(Database db) {
        ClassPathResource file = new ClassPathResource("lockstep/schema-" + (db.postgres() ? "postgresql" : "mysql") + ".sql", Schema.class.getClassLoader());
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
