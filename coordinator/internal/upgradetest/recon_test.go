//go:build servers

package upgradetest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const firstDay, secondDay = "20241120", "20241121"

const mapping = `channel: acme
only_channel: true
kind: business
format: csv
trailer: {begins: "T", fields: {count: {column: 2}, sum: {column: 3}}}
fields: {merchant: {column: 1}, order_no: {column: 2}, amount: {column: 3}, state: {column: 4}, time: {column: 5}}
states: {OK: paid}
currency: CNY
day_cut: "22:00"
name: '^acme_(?P<day>\d{8})\.csv$'
signature: {type: none}
`

// reconBook drives day-end reconciliation of a shop.
type reconBook struct {
	db           databases
	shop         shop
	dir, mapping string
}

func newReconBook(t *testing.T, db databases, s shop) reconBook {
	return reconBook{db: db, shop: s, dir: t.TempDir(), mapping: writeFile(t, "mapping.yaml", mapping)}
}

func writeFile(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (b reconBook) command(args ...string) []string {
	return slices.Concat([]string{"lockstep", "recon"}, args, []string{"--state", b.db.recon, "--dir", b.dir})
}

func (b reconBook) withBooks(args ...string) []string {
	return append(b.command(args...), "--mapping", b.mapping, "--books", b.db.participants, "--payments", b.shop.url)
}

// openCase loads two days, each with an order that the shop lacks. It compares the first day and returns its case.
func (b reconBook) openCase(t *testing.T, r release) string {
	t.Helper()
	file := func(day, orderNo, at string) string {
		return writeFile(t, "acme_"+day+".csv", fmt.Sprintf("%s,%s,%d,OK,%s\nT,1,%[3]d\n", b.shop.merchant, orderNo, missingOrder, at))
	}
	r.run(t, 0, b.command("load", "--mapping", b.mapping,
		file(firstDay, "first-order", "2024-11-20T12:00:00Z"), file(secondDay, "second-order", "2024-11-21T12:00:00Z"))...)
	r.run(t, 1, b.withBooks("run", "--day", firstDay)...)
	return b.onlyCase(t, r, "first-order")
}

// closeCase books the first day's missing order, then compares the second day from the files that openCase loaded.
func (b reconBook) closeCase(t *testing.T, r release, id string) {
	t.Helper()
	eventually(t, func(context.Context) error {
		out := r.run(t, 0, b.withBooks("book", id, "--buyer", "ann", "--item", "tea=1", "--reason", "receipt")...)
		if !strings.Contains(out, "is ended") {
			return fmt.Errorf("the case is still open: %s", out)
		}
		return nil
	})
	r.run(t, 1, b.withBooks("run", "--day", secondDay)...)
	b.onlyCase(t, r, "second-order")
}

// onlyCase checks that the missing order is the one open case, and returns the case's id.
func (b reconBook) onlyCase(t *testing.T, r release, orderNo string) string {
	t.Helper()
	out := r.run(t, 0, b.command("cases", "--output", "json")...)
	var found struct {
		ID, Class, Status string
		OrderNo           string `json:"order_no"`
	}
	if err := json.Unmarshal([]byte(out), &found); err != nil || found.Class != "short" || found.Status != "open" || found.OrderNo != orderNo {
		t.Fatalf("want one open short case for %s, got (%v):\n%s", orderNo, err, out)
	}
	return found.ID
}
