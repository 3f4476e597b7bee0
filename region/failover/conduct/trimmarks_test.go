package conduct

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestACompleteFailoverSealsNoSlotBelowItsTrimMark(t *testing.T) {
	t.Parallel()
	a, ctx := newArbiter(t), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	owners, err := a.Owners(ctx)
	must(err)
	var changes []arbiter.Change
	for n, strict := range owners {
		strict.Strict = true
		if changes = append(changes, arbiter.Change{Slot: n, From: owners[n], To: strict}); len(changes) == arbiter.MaxChanges {
			must(a.Change(ctx, changes...))
			changes = nil
		}
	}
	_, roster, err := a.Roster(ctx)
	must(err)
	roster.Value = []byte(`{"phase":"on","regions":{"west":{"state":"current"}}}`)
	roster.Rev, err = a.PutAll(ctx, roster)
	must(err)
	must(a.RaiseTrimMarks(ctx, arbiter.TrimMarks{1: {7: 1_000_000}}, roster))

	p := forced(t, a, "op", "east", "west")
	p.Loss.Evidence, p.Loss.Risk = failover.Epoch, slot.Risk{Policy: slot.Allow, Complete: true}
	c := conductor(a, world{})
	must(c.Start(ctx, p, time.Now()))
	if _, err := c.Drive(ctx, p.ID); err == nil || !strings.Contains(err.Error(), "slot 7: the journals end") {
		t.Errorf("got %v", err)
	}
	owners, err = a.Owners(ctx)
	must(err)
	if owners[7].Seal != nil {
		t.Errorf("the slot is sealed: %+v", owners[7])
	}
}
