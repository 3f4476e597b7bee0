package io.github.locksteptx.internal;

import java.util.List;
import java.util.Optional;

/** Keeps each try's payload until its branch ends, so that it can be settled after its transaction record is lost with a region. */
final class OpenTries {
    private final Database db;
    private final String table;

    record Stored(String name, byte[] payload) { }

    OpenTries(Database db) {
        this.db = db;
        table = db.table("lockstep_open_try");
    }

    void add(Call call, String name, byte[] payload) {
        db.jdbc().update("INSERT INTO " + table + " (gid, branch_id, name, payload) VALUES (?, ?, ?, ?)", call.gid(), call.branchId(), name, payload);
    }

    /** Reports whether the try was open. */
    boolean remove(Call call) {
        return db.jdbc().update("DELETE FROM " + table + " WHERE gid = ? AND branch_id = ?", call.gid(), call.branchId()) > 0;
    }

    List<List<String>> keys() {
        return db.jdbc().query("SELECT gid, branch_id FROM " + table, (row, n) -> List.of(row.getString(1), row.getString(2)));
    }

    Optional<Stored> find(Call call) {
        return db.jdbc().query("SELECT name, payload FROM " + table + " WHERE gid = ? AND branch_id = ?",
                (row, n) -> new Stored(row.getString(1), row.getBytes(2)), call.gid(), call.branchId()).stream().findFirst();
    }
}
