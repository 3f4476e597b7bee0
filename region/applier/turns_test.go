package applier

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type slowCopies struct {
	*copies
	answer chan struct{}
}

func (s slowCopies) Start(call *engine.Call, done func(engine.CallResult)) {
	s.copies.Start(call, func(result engine.CallResult) { <-s.answer; done(result) })
}

func TestShortChainsDoNotWaitForEachOthersAnswers(t *testing.T) {
	t.Parallel()
	r, chains := newRig(t), map[int]bool{}
	for i := 0; len(chains) <= roundsAtOnce; i++ {
		if gid := fmt.Sprint("x", i); !chains[slot.Of(gid)] {
			chains[slot.Of(gid)] = true
			r.add(gid, txn.ModeTCC, true)
		}
	}
	slow := slowCopies{r.c, make(chan struct{})}
	defer close(slow.answer)
	a, _ := r.startWith(nil, func(c *Config) { c.Invoker = slow })
	r.until("every chain has its calls at the pacer", func() bool {
		a.pacer.mu.Lock()
		defer a.pacer.mu.Unlock()
		calls := 0
		for _, l := range a.pacer.lanes {
			calls += l.inFlight + len(l.waiting)
		}
		return calls == 2*len(chains)
	})
}
