package ledger_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
)

// TestABusySlotMoves moves a slot whose account has had MOVING_BRANCHES branches, two thousand unless said otherwise, all of them
// applied to the copy, as they are when a slot moves. It says how long the release and the adoption take.
//
//	MOVING_BRANCHES=50000 bin/devctl run -- go test -tags servers -run BusySlotMoves -v ./participants/ledger/
func TestABusySlotMoves(t *testing.T) {
	n := 2000
	if v := os.Getenv("MOVING_BRANCHES"); v != "" {
		var err error
		if n, err = strconv.Atoi(v); err != nil {
			t.Fatal(err)
		}
	}
	for name, open := range openers {
		t.Run(name, func(t *testing.T) {
			from, to := newSurvivor(t, open(t)), newSurvivor(t, open(t))
			from.busy(n, "try", "confirm")
			to.busy(n, "confirm")
			if from.dialect == barrier.PostgreSQL { // as the server does by itself, soon
				if _, err := from.db.Exec("ANALYZE"); err != nil {
					t.Fatal(err)
				}
			}
			released, adopted, bytes := move(from, to, "busy")
			t.Logf("%s, %d branches: released in %v, %d KiB, adopted in %v", name, n, released.Round(time.Millisecond), bytes>>10, adopted.Round(time.Millisecond))
			for _, i := range []int{0, n - 1} {
				to.want(200, "", "/pay", gidOf(i), "try", "busy", 1, 0) // a late repeat of a DTM client's
			}
			if _, held := to.balance("busy"); held != 0 {
				t.Errorf("%d are held after repeats", held)
			}
		})
	}
}

// TestASlotMovesAfterARepair: a second posting that was taken back leaves both sides higher in the region where it was, and the account
// worth what it is everywhere. Another balance is drift, and moves nowhere.
func TestASlotMovesAfterARepair(t *testing.T) {
	for name, credits := range map[string]int{"taken back": 100, "not taken back": 99} {
		t.Run(name, func(t *testing.T) {
			from, to := newSurvivor(t, openCounted(t)), newSurvivor(t, openCounted(t))
			from.busy(5, "try", "confirm")
			to.busy(5, "confirm")
			if _, err := from.db.Exec("UPDATE ledger_account SET debits_posted = debits_posted + 100, credits_posted = credits_posted + ? WHERE id = 'busy'", credits); err != nil {
				t.Fatal(err)
			}
			if credits == 100 {
				move(from, to, "busy")
				return
			}
			n := barrier.SlotOf("busy")
			to.homes(lost, false, "busy")
			from.ok("POST", "/lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":300}]`, n))
			raw := from.ok("GET", fmt.Sprintf("/lockstep/released?slot=%d&epoch=300", n), "")
			to.ok("POST", fmt.Sprintf("/lockstep/adopt?slot=%d&epoch=%d", n, taken), raw)
			to.want(425, "account_blocked", "/pay", "after", "try", "busy", 1, taken)
		})
	}
}

// move moves an account's slot from one region's wallets to another's, and says how long either side took.
func move(from, to *survivor, id string) (released, adopted time.Duration, bytes int) {
	from.t.Helper()
	n := barrier.SlotOf(id)
	to.homes(lost, false, id)
	at := time.Now()
	from.ok("POST", "/lockstep/release", fmt.Sprintf(`[{"slot":%d,"epoch":300}]`, n))
	released = time.Since(at)
	raw := from.ok("GET", fmt.Sprintf("/lockstep/released?slot=%d&epoch=300", n), "")
	at = time.Now()
	to.ok("POST", fmt.Sprintf("/lockstep/adopt?slot=%d&epoch=%d", n, taken), raw)
	return released, time.Since(at), len(raw)
}

// TestAMoveTakesFewStatements: its accounts are served nowhere meanwhile, and it must end before its callers give it up. With a
// statement for each branch a busy slot did not.
func TestAMoveTakesFewStatements(t *testing.T) {
	const n = 1000
	from, to := newSurvivor(t, openCounted(t)), newSurvivor(t, openCounted(t))
	from.busy(n, "try", "confirm")
	to.busy(n, "confirm")
	before := statements.Load()
	move(from, to, "busy")
	if took := statements.Load() - before; took > n/5 {
		t.Errorf("a move with %d branches took %d statements", n, took)
	}
}

// statements counts those of the databases that openCounted has opened; heard gets their texts, where a test listens.
var (
	statements atomic.Int64
	heard      func(query string)
)

func hear(query string) {
	if statements.Add(1); heard != nil {
		heard(query)
	}
}

func openCounted(t *testing.T) *book {
	file := filepath.Join(t.TempDir(), "book.db")
	plain, err := barrier.OpenSQLite(ctx, file)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	db := sql.OpenDB(counted{plain.Driver(), "file:" + file + "?_txlock=immediate&_pragma=synchronous(OFF)"})
	db.SetMaxOpenConns(1)
	return newBook(t, db, barrier.SQLite, "", "ledger_")
}

type counted struct {
	driver driver.Driver
	dsn    string
}

func (c counted) Driver() driver.Driver { return c.driver }

func (c counted) Connect(context.Context) (driver.Conn, error) {
	conn, err := c.driver.Open(c.dsn)
	return countedConn{conn}, err
}

type countedConn struct{ driver.Conn }

func (c countedConn) BeginTx(ctx context.Context, o driver.TxOptions) (driver.Tx, error) {
	return c.Conn.(driver.ConnBeginTx).BeginTx(ctx, o)
}

func (c countedConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	hear(query)
	return c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
}

func (c countedConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	hear(query)
	return c.Conn.(driver.QueryerContext).QueryContext(ctx, query, args)
}

func gidOf(i int) string { return fmt.Sprintf("busy-branch-%06d", i) }

// busy has an account that n branches have debited, with the barrier rows of the ops given.
func (s *survivor) busy(n int, ops ...string) {
	s.t.Helper()
	s.wallet("busy", 1_000_000)
	const atOnce = 50
	for i := 0; i < n; i += atOnce {
		var set []ledger.Transfer
		var rows, touched []string
		for k := i; k < min(n, i+atOnce); k++ {
			set = append(set, ledger.Transfer{Gid: gidOf(k), Branch: "01", Legs: []ledger.Leg{leg("busy", ledger.Passage("CNY"), 1)}})
			touched = append(touched, fmt.Sprintf("(%d, '%s', '01')", barrier.SlotOf("busy"), gidOf(k)))
			for _, op := range ops {
				rows = append(rows, fmt.Sprintf("('tcc', '%s', '01', '%s', '01', '%s')", gidOf(k), op, op))
			}
		}
		tx, err := s.db.BeginTx(ctx, nil)
		if err != nil {
			s.t.Fatal(err)
		}
		defer func() { _ = tx.Rollback() }()
		if err = s.HoldAll(ctx, tx, set); err == nil {
			err = s.PostAll(ctx, tx, set)
		}
		table, beside := "dtm_barrier_barrier", "lockstep_touched"
		if s.options.Schema != "" {
			table, beside = s.options.Schema+".barrier", s.options.Schema+".lockstep_touched"
		}
		for _, stmt := range []string{
			"INSERT INTO " + table + " (trans_type, gid, branch_id, op, barrier_id, reason) VALUES " + strings.Join(rows, ", "),
			"INSERT INTO " + beside + " (slot, gid, branch_id) VALUES " + strings.Join(touched, ", "),
		} {
			if err == nil {
				_, err = tx.ExecContext(ctx, stmt)
			}
		}
		if err == nil {
			err = tx.Commit()
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

// TestAnOpenHoldOfSeveralRowsIsPostedWhereItHasMoved: a debit of an account that is kept in parts has a row before its legs, which says how
// many they are.
func TestAnOpenHoldOfSeveralRowsIsPostedWhereItHasMoved(t *testing.T) {
	onEach(t, func(t *testing.T, b *book) {
		b.open(t, ledger.Account{ID: "split", Mode: ledger.Split, Shards: 3}, ledger.Account{ID: "buffered", Mode: ledger.Buffered}, ledger.Account{ID: "shop"})
		for _, id := range []string{"split", "buffered"} {
			b.deposit(t, id, 100)
			for gid, end := range map[string]func(string, ...ledger.Leg) error{"posted-": b.postHold, "voided-": b.void} {
				hold := ledger.Transfer{Gid: gid + id, Branch: "01", Legs: []ledger.Leg{leg(id, "shop", 30)}}
				b.must(t, b.InTx(ctx, b.db, func(tx *sql.Tx) error { return b.HoldCopy(ctx, tx, hold) }), end(gid+id))
			}
			if now := b.position(t, id); now != [4]int64{0, 0, 30, 100} {
				t.Errorf("%s has %v", id, now)
			}
		}
		b.audit(t)
	})
}
