package ledger

import (
	"context"
	"database/sql"
	"io/fs"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
)

// CheckFormat returns format.ErrNewer if the ledger's tables have a newer version. It only reads.
// Migrate includes this check; a program that does not migrate should call CheckFormat at startup.
func CheckFormat(ctx context.Context, db *sql.DB, d barrier.Dialect, o Options) error {
	n, err := newNames(d, o.Schema)
	if err != nil {
		return err
	}
	files, err := migrationFiles(d)
	if err != nil {
		return err
	}
	f, table := schemaFormat(files), n.text("{p}migration")
	var found int
	err = db.QueryRowContext(ctx, "SELECT coalesce(max(version), 1) FROM "+table).Scan(&found)
	switch {
	case sqlformat.IsMissingTable(err):
		return nil
	case sqlformat.IsDenied(err):
		// Reading the ledger does not require a grant on its migration table.
		sqlformat.WarnUnchecked(f, table)
		return nil
	case err != nil:
		return f.Unreadable("table "+table, err)
	}
	return f.Check("table "+table, found)
}

func migrationFiles(d barrier.Dialect) ([]string, error) {
	return fs.Glob(migrations, "migrations/"+strings.ToLower(d.String())[:5]+"*.sql")
}

// schemaFormat is the format that the migration files produce.
func schemaFormat(files []string) format.Format {
	return format.Format{Title: "the ledger schema", Version: len(files)}
}
