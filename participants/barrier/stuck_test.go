//go:build servers

package barrier_test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// Another session has written the row of one call, and stays open.
func TestCallsBesideAStuckOneStillShareTransactions(t *testing.T) {
	for _, d := range []barrier.Dialect{barrier.PostgreSQL, barrier.MySQL} {
		c := newCounter(t, d)
		session, err := c.db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := session.ExecContext(t.Context(), c.sql("INSERT INTO {barrier} (gid, branch_id, op, barrier_id, reason) VALUES ('g00', '1', 'try', '01', 'try')")); err != nil {
			t.Fatal(err)
		}
		var calls []*barrier.Call
		for i := range 64 {
			calls = append(calls, &barrier.Call{TransType: "tcc", Gid: fmt.Sprintf("g%02d", i), BranchID: "1", Op: barrier.OpTry})
		}
		transactions := map[*sql.Tx]bool{}
		results := c.b.DoWork(t.Context(), time.Minute, calls, barrier.Work{LockWait: 500 * time.Millisecond, One: func(_ int, tx *sql.Tx) error {
			transactions[tx] = true
			return nil
		}})
		if err := session.Rollback(); err != nil {
			t.Fatal(err)
		}
		for i, r := range results {
			if (r.Outcome == barrier.Done) == (i == 0) {
				t.Errorf("%s: call %d: %v, %v", d, i, r.Outcome, r.Err)
			}
		}
		if len(transactions) > 8 {
			t.Errorf("%s: 63 calls took %d transactions", d, len(transactions))
		}
	}
}
