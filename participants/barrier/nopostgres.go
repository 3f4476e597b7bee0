//go:build lockstep_no_postgres

package barrier

import (
	"context"
	"database/sql"
)

const hasPostgres = false

// OpenPostgres fails in a build without the driver.
func OpenPostgres(context.Context, string) (*sql.DB, error) { return nil, PostgreSQL.requireDriver() }
