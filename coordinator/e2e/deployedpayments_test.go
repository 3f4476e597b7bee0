//go:build servers

package e2e

import (
	"crypto/rand"
	"fmt"
	"net/url"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// The server itself enforces the connection budget, and the user has only the grants that migrate prints.
func TestPaymentsRunsWithinItsGrantsAndConnections(t *testing.T) {
	t.Parallel()
	for variable, c := range map[string]struct{ create, drop string }{
		"LOCKSTEP_TEST_POSTGRES_URL": {"CREATE ROLE NAME LOGIN PASSWORD 'NAME' CONNECTION LIMIT 16", "DROP OWNED BY NAME; DROP ROLE NAME"},
		"LOCKSTEP_TEST_MYSQL_URL":    {"CREATE USER NAME IDENTIFIED BY 'NAME' WITH MAX_USER_CONNECTIONS 16", "DROP USER NAME; DROP DATABASE NAME_b; DROP DATABASE NAME_b_gateway"},
	} {
		t.Run(variable, func(t *testing.T) {
			owner, name := freshDatabase(t, variable), "app_"+strings.ToLower(rand.Text()[:12])
			db, _, err := sqldb.Open(t.Context(), owner)
			noError(t, err)
			execute := func(statements string) {
				for statement := range strings.SplitSeq(strings.TrimSuffix(strings.ReplaceAll(statements, "NAME", name), ";\n"), ";") {
					_, err := db.Exec(statement)
					noError(t, err)
				}
			}
			execute(c.create)
			t.Cleanup(func() { execute(c.drop); noError(t, db.Close()) })
			bin, err := shopProgram()
			noError(t, err)
			grants, err := exec.CommandContext(t.Context(), bin, "migrate", "payments", "--db", owner, "--barrier-schema", name+"_b", "--grants-for", name).Output()
			noError(t, err)
			execute(string(grants))

			address, err := url.Parse(owner)
			noError(t, err)
			address.User = url.UserPassword(name, name)
			addrs := freeAddrs(t, 4)
			service, api := startPayments(t, addrs[0], "/readyz", "payments", "--db", address.String(), "--barrier-schema", name+"_b", "--db-connections", "16",
				"--shutdown-delay", "1h", "--data-dir", t.TempDir(), "--admin-addr", addrs[1], "--http-addr", addrs[2], "--grpc-addr", addrs[3])
			payConcurrently(t, api)
			if log := service.text(); strings.Contains(log, "too many connections") || strings.Contains(log, "max_user_connections") {
				t.Errorf("the service exceeded its budget:\n%s", tail(log))
			}

			service.signal(syscall.SIGTERM)
			api.answers("GET", "/readyz", "", "503 the service is stopping")
			api.final("POST", "/v1/payments", purchase("during the delay", "buyer0", "shop", 10, 1), 200)
		})
	}
}

func payConcurrently(t *testing.T, api *shop) {
	t.Helper()
	api.final("PUT", "/merchants/shop", m{"currency": "CNY"}, 200)
	api.final("POST", "/accounts", m{"kind": "article", "id": "shop", "balance": 1000}, 204)
	var buyers sync.WaitGroup
	for i := range 48 {
		buyers.Go(func() {
			buyer := fmt.Sprint("buyer", i)
			api.final("POST", "/accounts", m{"kind": "buyer", "id": buyer, "balance": 100}, 204)
			api.final("POST", "/v1/payments", purchase(buyer, buyer, "shop", 10, 1), 200)
			api.answers("GET", "/merchants/shop/balances", "", "200")
		})
	}
	buyers.Wait()
}
