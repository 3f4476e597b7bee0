//go:build !lockstep_no_sqlite

package sqlformat

import (
	"errors"

	"modernc.org/sqlite"
) // It also registers the driver "sqlite".

// HasSQLite is false if a build tag has omitted the driver.
const HasSQLite = true

// sqliteCode returns the primary result code, or 0 for any other error.
func sqliteCode(err error) int {
	if failure, ok := errors.AsType[*sqlite.Error](err); ok {
		return failure.Code() & 0xff
	}
	return 0
}
