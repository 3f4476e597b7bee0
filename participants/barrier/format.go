package barrier

import (
	"context"
	"database/sql"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
)

// CheckFormat returns format.ErrNewer if the barrier's tables in schema ("" for the default) have a newer version.
// It only reads. Migrate includes this check; a program that does not migrate should call CheckFormat at startup.
func CheckFormat(ctx context.Context, db *sql.DB, d Dialect, schema string) error {
	dialect, err := newDialect(d, schema)
	if err != nil {
		return err
	}
	marker := markerTable(db, dialect, d)
	if err := marker.Check(ctx, format.Barrier); err != nil {
		return explainShard(ctx, db, dialect, d, err)
	}
	if err := marker.Check(ctx, format.Blocks); err != nil {
		return err
	}
	return marker.Check(ctx, format.ParticipantStore)
}

// markerTable is lockstep_format in the schema of the fence table.
func markerTable(db *sql.DB, d dialect, kind Dialect) sqlformat.Table {
	name := strings.TrimSuffix(d.fence(), "fence") + "format"
	return sqlformat.Table{DB: db, Name: name, PostgreSQL: kind == PostgreSQL, MySQL: kind == MySQL}
}
