//go:build lockstep_no_sqlite

package sqlformat

// HasSQLite is false if a build tag has omitted the driver.
const HasSQLite = false

func sqliteCode(error) int { return 0 }
