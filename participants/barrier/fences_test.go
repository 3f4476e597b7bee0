//go:build servers

package barrier_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestARepeatedAnnouncementDoesNotWaitForCalls(t *testing.T) {
	onServers(t, func(t *testing.T, d barrier.Dialect) {
		c := newCounter(t, d)
		c.tell(t, "g", lost, true)
		c.do(t, call("tcc", "g", "try", lost), barrier.Done, nil, 1)
		_, err := c.b.Do(t.Context(), call("tcc", "g", "confirm", lost), func(*sql.Tx) error {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			return c.b.Homes(ctx, []barrier.Home{{Slot: barrier.SlotOf("g"), Epoch: lost, Here: true}}, takeNothing)
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestAllSlotsChangeWithAFewStatements(t *testing.T) {
	t.Parallel()
	c := newCounter(t, barrier.MySQL)
	c.db.SetMaxOpenConns(1)
	var homes []barrier.Home
	var promoted []barrier.SlotEpoch
	for n := range barrier.SlotCount {
		homes = append(homes, barrier.Home{Slot: n, Epoch: lost, Here: n%2 == 1})
		if n%2 == 0 {
			promoted = append(promoted, barrier.SlotEpoch{Slot: n, Epoch: taken})
		}
	}
	statements := func() (n int) {
		if err := c.db.QueryRowContext(t.Context(), "SHOW SESSION STATUS LIKE 'Questions'").Scan(new(string), &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	before, ctx := statements(), t.Context()
	err := errors.Join(c.b.Homes(ctx, homes, takeNothing), c.b.Raise(ctx, promoted), c.b.AdoptForced(ctx, barrier.Policy{Risk: barrier.RiskBlock}, promoted...))
	if blocked := c.count(t, "SELECT count(*) FROM {fence} WHERE risk = 'block' AND risk_epoch = ? AND home_epoch = epoch AND NOT copied", taken); err != nil || blocked != len(promoted) {
		t.Fatalf("%d slots were promoted, want %d (%v)", blocked, len(promoted), err)
	}
	err = c.b.LiftRisk(ctx, promoted)
	if blocked := c.count(t, "SELECT count(*) FROM {fence} WHERE risk <> ''"); err != nil || blocked != 0 {
		t.Fatalf("%d slots still have a policy (%v)", blocked, err)
	}
	if n := statements() - before; n > 40 {
		t.Errorf("four changes took %d statements", n)
	}
}
