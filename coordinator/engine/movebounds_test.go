package engine_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// runWith is place.join with a part of the region replaced.
func (p *place) runWith(t *testing.T, regions engine.Regions, store engine.Store) *engine.Runner {
	config := engine.Config{Self: engine.Member{ID: p.name}, JournalDelay: time.Millisecond, Regions: regions}
	run := engine.NewRunner(config, store, p.journal, newDesk(), nil, clock.New())
	go func() {
		if err := run.Run(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() { <-run.Done() })
	until(t, p.name+" is ready", run.Ready)
	return run
}

// claimingStore makes the owners outdated with each claim, and ownersAwaiter makes them current.
type claimingStore struct {
	*memstore.Store
	areCurrent *atomic.Bool
}

func (s claimingStore) Claim(ctx context.Context, holder string, slots []int, epoch func(int) uint64) ([]engine.Claim, error) {
	defer s.areCurrent.Store(false)
	return s.Store.Claim(ctx, holder, slots, epoch)
}

type ownersAwaiter struct {
	*place
	areCurrent *atomic.Bool
}

func (p ownersAwaiter) Generations(ctx context.Context) (map[int]int64, error) {
	p.areCurrent.Store(true)
	return p.place.Generations(ctx)
}

func TestTheNextHolderOfAnImportedSlotAwaitsTheOwnersAfterItsClaim(t *testing.T) {
	t.Parallel()
	const n = 6
	w := newWorld("east", "west")
	for other := range slot.Count { // West then claims no other slot.
		w.owners[other] = w.owners[n]
	}
	w.places["east"].join(t, newDesk())
	west := w.places["west"]
	first, stop := west.join(t, newDesk())
	w.move(t, n, "west")
	until(t, "west has imported the slot", func() bool { return first.HeldForTest(n) != 0 })
	stop()

	var areCurrent atomic.Bool
	next := west.runWith(t, ownersAwaiter{west, &areCurrent}, claimingStore{west.store, &areCurrent})
	until(t, "the slot is held again", func() bool { return next.HeldForTest(n) != 0 })
	if !areCurrent.Load() {
		t.Error("the slot is served with owners from before its claim")
	}
}

// hanging answers neither a seal nor a read of incoming records.
type hanging struct{ *place }

func (hanging) Seal(ctx context.Context, _ engine.Move, _ *slot.Seal) error {
	<-ctx.Done()
	return ctx.Err()
}

func (hanging) Arrivals(ctx context.Context, _ []engine.Move) ([]engine.Arrival, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestASealThatHangsIsUndoneAtTheDeadline(t *testing.T) {
	t.Parallel()
	const n = 6
	w := newWorld("east", "west")
	east := w.places["east"]
	run := east.runWith(t, hanging{east}, east.store)
	draining, err := w.owner(n).Drain("west", "op", time.Now().Add(time.Second))
	if err == nil {
		err = w.change(n, w.owner(n), draining)
	}
	if err != nil {
		t.Fatal(err)
	}
	until(t, "east serves the slot again", func() bool { return w.owner(n).Status == slot.Active && run.HeldForTest(n) != 0 })
}

func TestAHandoversAdoptionDoesNotWaitForItsImport(t *testing.T) {
	t.Parallel()
	const n = 6
	w := newWorld("east", "west")
	w.places["east"].join(t, newDesk())
	west := w.places["west"]
	run := west.runWith(t, hanging{west}, west.store)
	w.move(t, n, "west")
	until(t, "the accounts are adopted", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return west.adopted[n] == w.owners[n].Epoch
	})
	if run.AdoptionStatus().Adopted[n] != 0 {
		t.Error("the slot is reported as usable before its import")
	}
}
