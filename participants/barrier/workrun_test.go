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

// Three calls fail every transaction that they are in, as if a deferred constraint refused them, and their caller repeats them.
func TestRepeatsOfFailingCallsDoNotFailTheSharedTransaction(t *testing.T) {
	c := newCounter(t, barrier.SQLite)
	const failing, others = 3, 20
	broken := true
	// transactionsOf returns how many transactions ran the failing calls, and how many the others.
	transactionsOf := func(round string) (int, int) {
		var calls []*barrier.Call
		for i := range failing {
			calls = append(calls, call("tcc", fmt.Sprint("z", i), "try", 1))
		}
		for i := range others {
			calls = append(calls, call("tcc", fmt.Sprint(round, i), "try", 1))
		}
		transactions := map[bool]map[*sql.Tx]bool{true: {}, false: {}}
		results := c.b.DoAll(t.Context(), 0, calls, func(i int, tx *sql.Tx) error {
			transactions[i < failing][tx] = true
			if i < failing && broken {
				return barrier.ErrAlone
			}
			return c.effect(calls[i].Gid)(tx)
		})
		for i, r := range results {
			outcome, effects := barrier.Done, 1
			if i < failing && broken {
				outcome, effects = barrier.Unknown, 0
			}
			if got := c.effects(t, calls[i].Gid); r.Outcome != outcome || got != effects {
				t.Errorf("%s, call %d: %+v, %d effects", round, i, r, got)
			}
		}
		return len(transactions[true]), len(transactions[false])
	}
	transactionsOf("first")
	if _, n := transactionsOf("repeat"); n != 1 {
		t.Errorf("beside repeats of the failing calls, %d others took %d transactions", others, n)
	}
	broken = false
	if n, _ := transactionsOf("mended"); n != 1 {
		t.Errorf("once the cause was gone, the %d calls took %d transactions", failing, n)
	}
}
