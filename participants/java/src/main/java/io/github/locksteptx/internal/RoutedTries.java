package io.github.locksteptx.internal;

import java.util.List;

/** Records where each open try ran. The databases of a MySQL server, and the schemas of a PostgreSQL database, share one barrier. */
final class RoutedTries {
    private final Database db;
    private final String table;

    RoutedTries(Database db) {
        this.db = db;
        table = db.table("lockstep_routed_try");
    }

    /** Runs in the call's transaction, and reports whether that is in the database of the try. */
    boolean enter(Call call) {
        String here = db.jdbc().queryForObject("SELECT coalesce(" + (db.postgres() ? "current_schema()" : "DATABASE()") + ", '')", String.class);
        if (call.op().equals(Call.TRY)) {
            db.insertIfAbsent("lockstep_routed_try", "gid, branch_id, data_name", call.gid(), call.branchId(), here);
            return true;
        }
        String row = " FROM " + table + " WHERE gid = ? AND branch_id = ?";
        List<String> recorded = db.jdbc().queryForList("SELECT data_name" + row + " FOR UPDATE", String.class, call.gid(), call.branchId());
        db.jdbc().update("DELETE" + row, call.gid(), call.branchId());
        return recorded.stream().allMatch(here::equals);
    }
}
