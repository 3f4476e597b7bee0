package barrier_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestALargeBatchThatFailsIsRepeatedInParts(t *testing.T) {
	c := newCounter(t, barrier.SQLite)
	var calls []*barrier.Call
	for i := range 128 {
		calls = append(calls, call("tcc", fmt.Sprintf("g%03d", i), "try", 1))
	}
	const hanging = 40
	transactions := map[*sql.Tx]bool{}
	var failedSizes []int
	results := c.b.DoWork(t.Context(), 0, calls, barrier.Work{
		One: func(i int, tx *sql.Tx) error {
			transactions[tx] = true
			if i == hanging {
				return fmt.Errorf("cut off: %w", barrier.ErrAlone)
			}
			return c.effect(calls[i].Gid)(tx)
		},
		Failed: func(calls int, err error) {
			if failedSizes = append(failedSizes, calls); !errors.Is(err, barrier.ErrAlone) {
				t.Errorf("%d calls failed with %v", calls, err)
			}
		},
	})
	for i, r := range results {
		outcome, effects := barrier.Done, 1
		if i == hanging {
			outcome, effects = barrier.Unknown, 0
		}
		if got := c.effects(t, calls[i].Gid); r.Outcome != outcome || got != effects {
			t.Errorf("call %d: %+v, %d effects", i, r, got)
		}
	}
	if want := 1 + 4 + 32; len(transactions) != want || !slices.Equal(failedSizes, []int{128, 32}) {
		t.Errorf("%d transactions, want %d; batches of %v failed", len(transactions), want, failedSizes)
	}
}
