//go:build servers

package check

import (
	"crypto/rand"
	"os"
	"strings"
	"testing"
)

func TestAnInvariantOnlyReadsAServer(t *testing.T) {
	for _, variable := range []string{"LOCKSTEP_TEST_POSTGRES_URL", "LOCKSTEP_TEST_MYSQL_URL"} {
		t.Run(variable, func(t *testing.T) {
			server := os.Getenv(variable)
			if server == "" {
				t.Fatalf("%s is not set: run the tests with make test-servers, which starts the servers", variable)
			}
			testQueries(t, emptyDatabase(t, server, "check_"+strings.ToLower(rand.Text()[:10])))
		})
	}
}
