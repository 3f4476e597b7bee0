//go:build servers

package e2e

import (
	"path"
	"testing"
)

// Each region uses a different database server.
func TestActivePaymentsOnPostgreSQLAndMariaDB(t *testing.T) {
	t.Parallel()
	postgres, mariadb := freshDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL"), freshDatabase(t, "LOCKSTEP_TEST_MYSQL_URL")
	activePayments(t, func(region string) []string {
		if region == "east" {
			return []string{"--db", postgres}
		}
		return []string{"--db", mariadb, "--barrier-schema", path.Base(mariadb)}
	})
}
