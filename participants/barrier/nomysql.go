//go:build lockstep_no_mysql

package barrier

import (
	"context"
	"database/sql"
	"database/sql/driver"
)

const hasMySQL = false

var errInvalidMySQLConn = driver.ErrBadConn

// OpenMySQL fails in a build without the driver.
func OpenMySQL(context.Context, string) (*sql.DB, error) { return nil, MySQL.requireDriver() }
