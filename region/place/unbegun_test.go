package place

import (
	"context"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestOnlyACompleteHandBackAbortsARebuiltTransaction(t *testing.T) {
	arb, _ := arbitertest.Start(t)
	errRemoving := errors.New("the marker is being removed")
	p := &Place{index: 1, cfg: Config{Self: "east", Arbiter: arb, Close: func(context.Context, int, slot.Epoch) error { return errRemoving }}}
	once := slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Lost: 101}
	twice := once
	twice.Losses = &slot.Losses{{Epoch: 3}, {Epoch: 101}}
	if err := RecordGivenUp(t.Context(), arb, "east", map[int]slot.Epoch{slot.Of("given up"): 101}); err != nil {
		t.Fatal(err)
	}
	for gid, owner := range map[string]slot.Owner{"handed back": once, "a later failover": once, "given up": once, "two failovers": twice} {
		if err := p.Settled(t.Context(), engine.Move{Slot: slot.Of(gid), Owner: owner}); !errors.Is(err, errRemoving) && !errors.Is(err, engine.ErrGivenUp) {
			t.Fatal(err)
		}
	}
	var aborted []txn.Gid
	rebuilt := map[txn.Gid]string{"handed back": "202", "a later failover": "402", "given up": "202", "two failovers": "202", "abandoned": "202"}
	err := p.abortUnbegun(t.Context(), rebuilt, func(_ context.Context, req engine.Request) (engine.Reply, error) {
		aborted = append(aborted, req.Gid)
		return engine.Reply{}, nil
	})
	if err != nil || len(aborted) != 1 || aborted[0] != "handed back" {
		t.Errorf("aborted %q: %v", aborted, err)
	}
}
