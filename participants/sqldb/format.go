package sqldb

import (
	"context"
	"database/sql"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
)

// CheckFormat returns format.ErrNewer if the table lockstep_format records a newer version of any of the formats.
// It only reads.
func (d Dialect) CheckFormat(ctx context.Context, db *sql.DB, formats ...format.Format) error {
	for _, f := range formats {
		if err := d.markerTable(db).Check(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// MigrateFormat runs CheckFormat and Migrate, then marks unmarked tables as version 1 of f.
func (d Dialect) MigrateFormat(ctx context.Context, db *sql.DB, f format.Format, statements ...string) error {
	return d.markerTable(db).Migrate(ctx, f, func() error { return d.Migrate(ctx, db, statements...) })
}

func (d Dialect) markerTable(db *sql.DB) sqlformat.Table {
	return sqlformat.Table{DB: db, Name: "lockstep_format", PostgreSQL: d.Dialect == barrier.PostgreSQL, MySQL: d.Dialect == barrier.MySQL}
}
