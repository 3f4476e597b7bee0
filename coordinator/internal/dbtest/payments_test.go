//go:build servers

package dbtest

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// payments is lockstep-participants payments with its embedded coordinator. Each name has a buyer, a merchant and an article.
type payments struct {
	t                       *testing.T
	addr, grpc, regionsFile string
}

func startPayments(t *testing.T, database string, names ...string) *payments {
	return startPaymentsWith(t, nil, database, names...)
}

// startPaymentsWith adds variables to the environment of the service and its coordinator.
func startPaymentsWith(t *testing.T, environment []string, database string, names ...string) *payments {
	dir := t.TempDir()
	p := &payments{t: t, addr: freeAddr(t), grpc: freeAddr(t), regionsFile: filepath.Join(dir, "regions.yaml")}
	_, program := programs(t)
	argv := []string{program, "payments", "--listen", p.addr, "--data-dir", dir, "--db", database,
		"--grpc-addr", p.grpc, "--http-addr", freeAddr(t), "--admin-addr", freeAddr(t)}
	if u, err := url.Parse(database); err == nil && u.Scheme == "mysql" {
		argv = append(argv, "--barrier-schema", u.Path[1:])
	}
	start(t, p.addr, slices.Concat([]string{"env"}, environment, argv)...)
	for _, name := range names {
		for _, body := range []string{`{"kind":"buyer","id":%q,"balance":1000}`, `{"kind":"merchant","id":%q}`, `{"kind":"article","id":%q,"balance":99}`} {
			eventually(t, name+" has its accounts", func() bool {
				status, _ := post(t, "http://"+p.addr+"/accounts", fmt.Sprintf(body, name))
				return status == http.StatusNoContent
			})
		}
		p.awaitPaid(name, "first")
	}
	return p
}

// pay sends a payment of 10 once, and reports whether it is acknowledged.
func (p *payments) pay(name, order string) bool {
	body := fmt.Sprintf(`{"merchant":%q,"order_no":%q,"buyer":%[1]q,"amount":10,"items":[{"sku":%[1]q,"n":1}]}`, name, order)
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodPost, "http://"+p.addr+"/v1/payments", strings.NewReader(body))
	must(p.t, err)
	request.Header.Set("Prefer", "wait=1")
	response, err := http.DefaultClient.Do(request)
	must(p.t, err)
	must(p.t, response.Body.Close())
	if response.StatusCode/100 == 4 {
		p.t.Fatalf("%s: %s", body, response.Status)
	}
	return response.StatusCode == http.StatusOK
}

func (p *payments) awaitPaid(name, order string) {
	p.t.Helper()
	eventually(p.t, name+" has paid "+order, func() bool { return p.pay(name, order) })
}

func (p *payments) awaitBalance(name string, want int) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint(name, " has ", want), func() bool {
		response, err := http.Get("http://" + p.addr + "/balances")
		must(p.t, err)
		text, err := io.ReadAll(response.Body)
		must(p.t, err)
		must(p.t, response.Body.Close())
		return strings.Contains(string(text), fmt.Sprintf(`"buyer %s":%d,`, name, want))
	})
}

// onSharedServers runs test with a new database on the PostgreSQL and the MariaDB of make test-servers.
func onSharedServers(t *testing.T, test func(t *testing.T, database string)) {
	for _, name := range []string{"POSTGRES", "MYSQL"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := os.Getenv("LOCKSTEP_TEST_" + name + "_URL")
			u, err := url.Parse(server)
			if err != nil || server == "" {
				t.Fatal("the servers are not running: use make test-servers", err)
			}
			database := "dbtest_" + strings.ToLower(rand.Text()[:12])
			runSQL(t, server, "CREATE DATABASE "+database)
			t.Cleanup(func() {
				if name == "POSTGRES" {
					runSQL(t, server, "DROP DATABASE "+database+" WITH (FORCE)")
				} else {
					runSQL(t, server, "DROP DATABASE "+database, "DROP DATABASE IF EXISTS "+database+"_gateway")
				}
			})
			u.Path, u.RawQuery = "/"+database, "sslmode=disable"
			test(t, u.String())
		})
	}
}
