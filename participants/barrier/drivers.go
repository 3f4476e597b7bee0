package barrier

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// requireDriver refuses a database whose driver a build tag has omitted. The barrier could not classify its errors,
// even if the caller has opened it with another driver.
func (d Dialect) requireDriver() error {
	var tag string
	switch {
	case d == PostgreSQL && !hasPostgres:
		tag = "lockstep_no_postgres"
	case d == MySQL && !hasMySQL:
		tag = "lockstep_no_mysql"
	case d == SQLite && !sqlformat.HasSQLite:
		tag = "lockstep_no_sqlite"
	default:
		return nil
	}
	return fmt.Errorf("the build tag %s has omitted this database's driver; build the program without it", tag)
}
