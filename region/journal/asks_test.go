package journal

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The slots of a move come with a new epoch together. The arbiter is asked for all of them at once: none is answered here before all
// have been asked for. One after the other, a move of 32 slots waited 32 times for an arbiter that is far away.
func TestTheArbiterIsAskedForAllSlotsAtOnce(t *testing.T) {
	t.Parallel()
	j := open(t, databases["sqlite"](t))
	const slots = 32
	var asked atomic.Int64
	all := make(chan struct{})
	a := j.Applier(ApplyConfig{Own: 1, Seals: func(ctx context.Context, n int) ([]slot.Seal, error) {
		if asked.Add(1) == slots {
			close(all)
		}
		select {
		case <-all:
			return nil, nil
		case <-time.After(10 * time.Second):
			return nil, errors.New("the others were not asked for")
		}
	}})
	m := &sample.Maker{Epoch: 102}
	var rows []engine.Row
	for i, seen := 0, map[int]bool{}; len(rows) < slots; i++ {
		if gid := fmt.Sprintf("p%04d", i); !seen[slot.Of(gid)] {
			seen[slot.Of(gid)] = true
			rows = append(rows, m.Row(sample.Payment{Gid: txn.Gid(gid), BegunAt: begin}))
		}
	}
	res := apply(t, a, Batch{Origin: 2, Offset: -1, Events: chainOfRows(rows)})
	if res.Applied != 2*slots || len(res.Waiting) != 0 || res.Unsure != nil {
		t.Fatalf("applied %d, %d slots wait: %v", res.Applied, len(res.Waiting), res.Unsure)
	}
	if asked.Load() != slots {
		t.Errorf("asked %d times", asked.Load())
	}
}
