package arbiter_test

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestAnOrderVoidsTheStepsThatWerePlannedWithoutIt(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	planned, err := a.Orders(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := a.ChangeOrders(t.Context(), func(o *arbiter.Orders) error { o.Intentions.AutomationOff = true; return nil }); err != nil {
		t.Fatal(err)
	}
	planned.RosterRow.Value = []byte(`{"phase":"on"}`)
	if _, err := a.PutAll(t.Context(), planned.RosterRow); !errors.Is(err, arbiter.ErrChanged) {
		t.Errorf("the planned write: got %v, want ErrChanged", err)
	}

	before, beforeErr := a.Orders(t.Context())
	noteErr := a.ChangeIntentions(t.Context(), func(i *survival.Intentions) { i.NoteHome(7, "east") })
	after, err := a.Orders(t.Context())
	if err := errors.Join(beforeErr, noteErr, err); err != nil {
		t.Fatal(err)
	}
	if after.RosterRow.Rev != before.RosterRow.Rev || !after.Intentions.AutomationOff || len(after.Intentions.Homes["east"]) != 1 {
		t.Errorf("a note has changed %+v into %+v", before, after)
	}
}
