package barrier_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestAnUndoneBranchRunsAgainOnlyAfterReopen(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		c := newCounter(t, d)
		for _, ops := range [][3]string{{"tcc", "try", "cancel"}, {"saga", "action", "compensate"}} {
			mode, do, undo := ops[0], ops[1], ops[2]
			reopen := func(epoch int64, forget, want error) {
				t.Helper()
				k := barrier.BranchKey{Gid: mode, Branch: call(mode, mode, do, 0).BranchID}
				if err := c.b.Reopen(t.Context(), k, epoch, func(context.Context, *sql.Tx) error { return forget }); !errors.Is(err, want) {
					t.Fatalf("Reopen: got %v, want %v", err, want)
				}
			}
			c.do(t, call(mode, mode, do, 101), barrier.Done, nil, 1)
			c.do(t, call(mode, mode, undo, 101), barrier.Done, nil, 1)
			reopen(100, nil, barrier.ErrStale)
			reopen(202, barrier.ErrOngoing, barrier.ErrOngoing)
			c.do(t, call(mode, mode, do, 202), barrier.Unknown, barrier.ErrRefused, 1)
			reopen(202, nil, nil)
			c.do(t, call(mode, mode, do, 202), barrier.Done, nil, 2)
			reopen(202, nil, nil)
			c.do(t, call(mode, mode, do, 202), barrier.Repeated, nil, 2)
		}
	})
}

func TestAClientsTryWaitsForACoordinatorAfterARestart(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		before := newCounter(t, d)
		announce := func(c counter) {
			if err := c.b.Homes(t.Context(), []barrier.Home{{Slot: 7, Epoch: 101, Here: true}}, nil); err != nil {
				t.Fatal(err)
			}
		}
		try := func() *barrier.Call {
			c := call("tcc", "g", "try", 0)
			c.Account.Slot, c.Named = 7, true
			return c
		}
		announce(before)
		restarted := before.open(t, barrier.Options{})
		restarted.do(t, try(), barrier.Unknown, barrier.ErrMoved, 0)
		announce(restarted)
		restarted.do(t, try(), barrier.Done, nil, 1)
	})
}
