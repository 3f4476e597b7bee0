package place

import (
	"context"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestTheMarkerOfAnEpochThatWasGivenUpIsNotRemoved(t *testing.T) {
	arb, _ := arbitertest.Start(t)
	lost, errRemoving := slot.Initial(1), errors.New("the marker is being removed")
	for n, epoch := range map[int]slot.Epoch{1: lost, 2: lost, 3: lost.Next(1)} {
		if err := RecordGivenUp(t.Context(), arb, "east", map[int]slot.Epoch{n: epoch}); err != nil {
			t.Fatal(err)
		}
	}
	p := &Place{index: 1, cfg: Config{Self: "east", Arbiter: arb, Close: func(context.Context, int, slot.Epoch) error { return errRemoving }}}
	for n, want := range map[int]error{1: engine.ErrGivenUp, 2: engine.ErrGivenUp, 3: errRemoving, 4: errRemoving} {
		owner := slot.Owner{Region: "west", Epoch: lost.Next(2), Status: slot.Active, Lost: lost}
		if err := p.Settled(t.Context(), engine.Move{Slot: n, Owner: owner}); !errors.Is(err, want) {
			t.Errorf("slot %d: got %v, want %v", n, err, want)
		}
	}
}
