//go:build servers

package listing

import (
	"database/sql"
	"errors"
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

func server(t *testing.T, variable string) string {
	address := os.Getenv(variable)
	if address == "" {
		t.Fatalf("%s is not set: run the tests with make test-servers, which starts the servers", variable)
	}
	return address
}

func TestTheCheckAddsWhatOlderReleasesWroteOnServers(t *testing.T) {
	for _, variable := range []string{"LOCKSTEP_TEST_POSTGRES_URL", "LOCKSTEP_TEST_MYSQL_URL"} {
		addsWhatOlderReleasesWrote(t, server(t, variable))
	}
}

func TestAUserWhoMayNotCreateTheTableWritesAccountsAndGetsNoList(t *testing.T) {
	f := newFixture(t, server(t, "LOCKSTEP_TEST_POSTGRES_URL"))
	f.db.SetMaxOpenConns(1)
	setReadOnly := func(value string) {
		_, err := f.db.ExecContext(t.Context(), "SET default_transaction_read_only = "+value)
		must(t, err)
	}
	setReadOnly("on")
	x := f.open()
	setReadOnly("off")
	f.add(x, 1, 3)
	must(t, x.Check(t.Context()))
	if _, _, err := Page(t.Context(), []Query{{Index: x, Classes: []Class{paid}}}, Range{Below: Newest}, 1); !errors.Is(err, ErrNotReady) || !errors.Is(x.Denied(), ErrNotReady) {
		t.Errorf("a page fails with %v, and Denied is %v", err, x.Denied())
	}
	f.wantAll(f.open(), 3)
}

// A plan that read more rows than a page has would show them as a node's result, or as removed by its filter.
func TestPostgreSQLReadsOnlyAPageWithOutdatedAndCurrentStatistics(t *testing.T) {
	const orders, page = 40_000, 100
	f := newFixture(t, server(t, "LOCKSTEP_TEST_POSTGRES_URL"))
	x := f.open()
	f.add(x, 20_001, orders)
	_, err := f.db.ExecContext(t.Context(), "ANALYZE "+x.table.Name) // It sees no order of the merchant big.
	must(t, err)
	f.add(x, 1, 20_000)
	counts := regexp.MustCompile(`(?:actual rows=|Removed by Filter: )(\d+)`)
	for _, prepare := range []string{"SELECT 1", "ANALYZE " + x.table.Name} {
		_, err := f.db.ExecContext(t.Context(), prepare)
		must(t, err)
		for _, q := range []Query{{}, {Merchant: "big"}, {Merchant: "merchant1"}, {Merchant: "nobody"}, {Buyer: "buyer7"}, {Buyer: "buyer7", Merchant: "big"}} {
			for _, class := range []Class{paid, failed, Moved} {
				for _, below := range []Position{Newest, {AtMS: orders / 8}} {
					q.Index, q.Classes = x, []Class{class}
					query, args := q.statement(Range{Below: below}, page)
					must(t, x.inSnapshot(t.Context(), func(tx *sql.Tx) error {
						return bulk.EachRow(t.Context(), tx, "EXPLAIN (ANALYZE, TIMING OFF) "+query, args, func(rows *sql.Rows) error {
							var line string
							err := rows.Scan(&line)
							for _, match := range counts.FindAllStringSubmatch(line, -1) {
								if n, _ := strconv.Atoi(match[1]); n > page {
									t.Errorf("after %s, merchant %q, buyer %q, class %d: %s", prepare, q.Merchant, q.Buyer, class, line)
								}
							}
							return err
						})
					}))
				}
			}
		}
	}
}
