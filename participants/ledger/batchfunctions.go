package ledger

import (
	"context"
	"database/sql"
	_ "embed"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// batchFunctions are faster versions of two PostgreSQL functions. Every release works with either version, so they are not a numbered migration.
//
//go:embed batchfunctions.sql
var batchFunctions string

// replaceBatchFunctions only warns if the database user does not own the functions.
func replaceBatchFunctions(ctx context.Context, db *sql.DB, n names) error {
	if n.dialect != barrier.PostgreSQL {
		return nil
	}
	script := n.text(batchFunctions)
	var current bool
	err := db.QueryRowContext(ctx, "SELECT count(*) = 2 FROM pg_proc WHERE oid IN (to_regproc($1), to_regproc($2)) AND strpos($3, prosrc) > 0",
		n.text("{p}enter_all"), n.text("{p}settle_all"), script).Scan(&current)
	if current || err != nil {
		return err
	}
	// Statements that are sent together run in one transaction.
	_, err = db.ExecContext(ctx, n.text("SELECT pg_advisory_xact_lock({lock}, -1);\n")+script)
	if sqlformat.IsDenied(err) {
		slog.Warn("the ledger uses its older, slower batch functions; run the migration as the tables' owner", "err", err)
		return nil
	}
	return err
}
