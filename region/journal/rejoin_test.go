package journal

import (
	"context"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestTheNextEpochWaitsWhileItsSealsCannotBeRead(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		f := forcedAt(6)
		var failure error
		a := open(t, url).Applier(ApplyConfig{Own: 1, Seals: func(context.Context, int) ([]slot.Seal, error) { return nil, failure }})
		apply(t, a, Batch{Origin: 2, Offset: -1, Events: f.old[:8]})
		failure = errors.New("the arbiter has no leader")
		if res := apply(t, a, Batch{Origin: 2, Offset: -1, Events: f.again}); len(res.Stopped) > 0 || len(res.Waiting) != 1 || len(res.Again) != 2 {
			t.Errorf("got %+v", res)
		}
	})
}

func TestAnOwnChainIsRegainedBesideAFinishPastItsSeal(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		f, table, j := forcedAt(5), &seals{}, open(t, url)
		table.add(f.seal)
		mustAppend(t, j, f.rows[2])
		if res := apply(t, j.Applier(ApplyConfig{Own: 2, Seals: table.of}), Batch{Origin: 2, Offset: -1, Events: f.old[:5]}); res.Applied != 5 {
			t.Errorf("got %+v", res)
		}
	})
}

func TestALateRemovalOfAForkKeepsTheSealedChain(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		f, j := forcedAt(6), open(t, url)
		apply(t, j.Applier(ApplyConfig{Own: 2}), Batch{Origin: 2, Offset: -1, Events: f.old[:6]})
		if err := j.ResumeOwnChain(t.Context(), f.n, &f.seal, record.Head{}, true); err == nil {
			t.Error("the sealed chain was taken for a fork")
		}
		mustHave(t, j, f.rows[:3]...)
	})
}
