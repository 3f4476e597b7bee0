package barrier_test

import (
	"database/sql"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestAReservationLeavesWithItsSlot(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		c := newCounter(t, d)
		r := barrier.NewReservations(c.b)
		n := barrier.SlotOf("{a}")
		try := func(gid string, epoch int64, want bool) {
			t.Helper()
			op, posted := call("tcc", gid, "try", epoch), !want
			_, err := c.b.Do(t.Context(), op, func(tx *sql.Tx) (err error) { posted, err = r.Posted(t.Context(), tx, op); return err })
			if err != nil || posted != want {
				t.Errorf("%s: posted %v, error %v", gid, posted, err)
			}
		}
		apply := func(gid string, want bool) {
			t.Helper()
			op, held := call("tcc", gid, "confirm", 0), !want
			op.Apply, op.Account.Slot = true, n
			_, err := c.b.Do(t.Context(), op, func(tx *sql.Tx) (err error) { held, err = r.Held(t.Context(), tx, op); return err })
			if err != nil || held != want {
				t.Errorf("%s: held %v, error %v", gid, held, err)
			}
		}
		for _, gid := range []string{"{a}home", "{a}replica", "{a}promoted"} {
			try(gid, 101, false)
		}
		apply("{a}home", true)
		apply("{a}untried", false)
		try("{a}untried", 101, true)

		c.tell(t, "{a}", 202, false)
		apply("{a}replica", false)

		if err := c.b.AdoptForced(t.Context(), barrier.Policy{Risk: barrier.RiskAllow}, barrier.SlotEpoch{Slot: n, Epoch: 301}); err != nil {
			t.Fatal(err)
		}
		apply("{a}promoted", false)
		try("{a}new", 301, false)
		apply("{a}new", true)

		try("{a}left-again", 301, false)
		c.tell(t, "{a}", 402, false)
		apply("{a}left-again", false)
	})
}
