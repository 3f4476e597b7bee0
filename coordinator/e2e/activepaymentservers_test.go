//go:build servers

package e2e

import (
	"path"
	"testing"
)

// Each region uses a different database server. Not parallel, because MariaDB's many round trips are slow on a busy machine.
func TestActivePaymentsOnPostgreSQLAndMariaDB(t *testing.T) {
	postgres, mariadb := freshDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL"), freshDatabase(t, "LOCKSTEP_TEST_MYSQL_URL")
	activePayments(t, func(region string) []string {
		if region == "east" {
			return []string{"--db", postgres}
		}
		return []string{"--db", mariadb, "--barrier-schema", path.Base(mariadb)}
	})
}
