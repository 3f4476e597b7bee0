package listing

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fixture has accounts whose state is their time. Every thousandth has failed. Half of the older ones are at the merchant big.
type fixture struct {
	t       *testing.T
	db      *sql.DB
	dialect sqldb.Dialect
	source  Source
	posted  []string
}

var paid, failed = ClassOf("card", "paid"), ClassOf("card", "failed")

func itemOf(n int64) Item {
	item := Item{Account: fmt.Sprint("order", n), AtMS: n, Class: paid, Merchant: fmt.Sprint("merchant", n%50), Buyer: fmt.Sprint("buyer", n/4)}
	if n%1000 == 0 {
		item.Class = failed
	}
	if n%2 == 0 && n <= 10_000 {
		item.Merchant = "big"
	}
	return item
}

func newFixture(t *testing.T, address string) *fixture {
	f := &fixture{t: t}
	var err error
	f.db, f.dialect, err = sqldb.Open(t.Context(), address)
	must(t, err)
	name := fmt.Sprint("listing_test_", time.Now().UnixNano())
	must(t, f.dialect.Migrate(t.Context(), f.db, "CREATE TABLE IF NOT EXISTS "+name+" (id varchar(128) PRIMARY KEY, state text NOT NULL)"))
	t.Cleanup(func() {
		for _, table := range []string{name, name + "_index"} {
			_, err := f.db.ExecContext(context.Background(), "DROP TABLE IF EXISTS "+table)
			must(t, err)
		}
		must(t, f.db.Close())
	})
	dialect := bulk.Dialect{PostgreSQL: f.dialect.Dialect == barrier.PostgreSQL, MySQL: f.dialect.Dialect == barrier.MySQL}
	f.source = Source{
		Table:  &bulk.Table{Dialect: dialect, Name: name, Columns: []string{"id", "state"}, KeyColumns: 1},
		Listed: func(string) bool { return true },
		Derive: func(_ string, state []byte) ([]Item, error) {
			n, err := strconv.ParseInt(string(state), 10, 64)
			return []Item{itemOf(n)}, err
		},
		PostedTo: func(_ context.Context, _, beforeMS int64) ([]string, int64, error) {
			return slices.Clone(f.posted), beforeMS, nil
		},
	}
	return f
}

func (f *fixture) open() *Index {
	x, err := Open(f.t.Context(), f.db, f.dialect, f.source.Table.Name+"_index", f.source, slog.New(slog.DiscardHandler))
	must(f.t, err)
	return x
}

// add writes accounts. Without an index, it is an older release.
func (f *fixture) add(x *Index, first, last int64) {
	var rows [][]any
	var items []Item
	for n := first; n <= last; n++ {
		rows, items = append(rows, []any{itemOf(n).Account, fmt.Sprint(n)}), append(items, itemOf(n))
	}
	must(f.t, sqldb.InTx(f.t.Context(), f.db, func(tx *sql.Tx) error {
		if err := f.source.Table.Insert(f.t.Context(), tx, rows); err != nil || x == nil {
			return err
		}
		return x.Write(f.t.Context(), tx, items)
	}))
}

// wantAll requires that the pages have the times from last down to 1.
func (f *fixture) wantAll(x *Index, last int64) {
	f.t.Helper()
	for in, more := (Range{Below: Newest}), true; more; {
		var items []Item
		var err error
		items, more, err = Page(f.t.Context(), []Query{{Index: x, Classes: []Class{paid, failed}}}, in, 400)
		must(f.t, err)
		for _, item := range items {
			if in.Below = item.Position(); item.AtMS != last {
				f.t.Fatalf("got item %d, want %d", item.AtMS, last)
			}
			last--
		}
	}
	if last != 0 {
		f.t.Fatalf("the list ends before item %d", last)
	}
}

func addsWhatOlderReleasesWrote(t *testing.T, address string) {
	const before = 2*walkPage + 100
	f := newFixture(t, address)
	f.add(nil, 1, before)
	x := f.open()
	must(t, x.Check(t.Context()))
	f.wantAll(x, before)

	// These ids are not in the walk's next page.
	f.add(nil, 9001, 9001)
	f.add(x, before+1, 9000)
	f.posted = []string{"order9001"}
	must(t, x.Check(t.Context()))
	f.wantAll(x, 9001)

	f.add(nil, 9002, 9002)
	f.posted = []string{"order9002"}
	f.wantAll(f.open(), 9002) // A restarted process checks before its first list.
}

func TestTheCheckAddsWhatOlderReleasesWrote(t *testing.T) {
	addsWhatOlderReleasesWrote(t, "sqlite:"+filepath.Join(t.TempDir(), "db"))
}

func TestTheBackfillRestsLongerWhilePaymentsAreWritten(t *testing.T) {
	f := newFixture(t, "sqlite:"+filepath.Join(t.TempDir(), "db"))
	x := f.open()
	f.add(x, 1, 1)
	if busy, idle := x.restAfter(time.Second), x.restAfter(time.Second); busy != 4*time.Second || idle != time.Second {
		t.Errorf("after a page of 1s it rests %v with payments and %v without", busy, idle)
	}
}
