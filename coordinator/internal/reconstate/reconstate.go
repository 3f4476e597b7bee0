// Package reconstate opens the reconciliation database for a coordinator, which must not create it.
package reconstate

import (
	"context"
	"database/sql"
	"os"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// Open opens an existing database. SQLite's driver would create a missing file.
func Open(ctx context.Context, address string) (*sql.DB, sqldb.Dialect, error) {
	if path, ok := strings.CutPrefix(address, "sqlite:"); ok {
		if _, err := os.Stat(path); err != nil {
			return nil, sqldb.Dialect{}, err
		}
	}
	return sqldb.Open(ctx, address)
}
