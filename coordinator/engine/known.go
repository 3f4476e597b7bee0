package engine

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bits-and-blooms/bloom/v3"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Known keeps a Bloom filter of the journal's gids for each slot, so that a new gid needs no journal read. A slot's filter is
// used only if the journal was read after the slot was taken. Known is safe for concurrent use.
type Known struct {
	mu          sync.RWMutex
	minCapacity int
	slots       *[slot.Count]slotFilter
	// wake tells the runner that a filter needs rebuilding.
	wake chan struct{}
	// additions counts the calls of Add.
	additions atomic.Uint64
	// databases is nil unless the journal can be down for only some slots.
	databases spreadJournal
}

type slotFilter struct {
	set *bloom.BloomFilter
	// room is how many more gids fit before false positives exceed falsePositiveRate.
	room  int
	built bool
	// taken counts how often the slot was taken.
	taken uint64
	// added collects the gids that arrive during a rebuild. It is nil at other times.
	added []txn.Gid
	// misses counts the lookups of new gids since the slot was taken. The slot's size is checked when they reach checkAt.
	misses, checkAt int
}

const (
	falsePositiveRate = 0.01
	initialGids       = 4_000_000
	// A slot's gids are read only if there are at most freeGids, plus gidsPerMiss for each lookup that a filter would have saved.
	// The work after a start or a handover therefore follows the traffic, and not the length of the history.
	freeGids    = 100
	gidsPerMiss = 8
)

// NewKnown returns filters that are not built for any slot.
func NewKnown() *Known { return newKnown(initialGids) }

func newKnown(gids uint) *Known {
	return &Known{minCapacity: max(int(gids)/slot.Count, 64), slots: new([slot.Count]slotFilter), wake: make(chan struct{}, 1)}
}

// Add records that the journal has a gid.
func (k *Known) Add(gid txn.Gid) {
	k.additions.Add(1)
	k.mu.Lock()
	defer k.mu.Unlock()
	f := &k.slots[slot.Of(string(gid))]
	if f.set == nil {
		f.set, f.room = bloom.NewWithEstimates(uint(k.minCapacity), falsePositiveRate), k.minCapacity
	}
	f.set.AddString(string(gid))
	if f.added != nil {
		f.added = append(f.added, gid)
	}
	if f.room--; f.room == -1 {
		k.requestRebuild()
	}
}

// MaybeKnown is false only for gids that the journal certainly does not have.
func (k *Known) MaybeKnown(gid txn.Gid) bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	n := slot.Of(string(gid))
	f := &k.slots[n]
	return !f.built || f.has(gid) || k.isDown(n)
}

// spreadJournal is a Journal that may have several databases.
type spreadJournal interface{ CheckSlot(n int) error }

// knownIn returns the filters for a journal.
func knownIn(j Journal) *Known {
	k := NewKnown()
	k.databases, _ = j.(spreadJournal)
	return k
}

// isDown reports whether the journal database of slot n is down. New gids are then looked up, which refuses them.
// Their records could not leave the store, and would fill it for the other slots too.
func (k *Known) isDown(n int) bool { return k.checkSlot(n) != nil }

func (k *Known) checkSlot(n int) error {
	if k.databases == nil {
		return nil
	}
	return k.databases.CheckSlot(n)
}

// Added reports whether the gid may have been added, whether or not its slot is built.
func (k *Known) Added(gid txn.Gid) bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.slots[slot.Of(string(gid))].has(gid)
}

func (f *slotFilter) has(gid txn.Gid) bool { return f.set != nil && f.set.TestString(string(gid)) }

// Forget records that slot n was just taken. Its previous holder may have added to the journal.
func (k *Known) Forget(n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.slots[n].built = false
	k.slots[n].taken++
	k.slots[n].misses, k.slots[n].checkAt = 0, 0
}

// noteMiss records that the journal was asked for a gid of slot n and did not have it.
func (k *Known) noteMiss(n int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f := &k.slots[n]
	if f.misses++; !f.built && f.misses == f.checkAt {
		k.requestRebuild()
	}
}

// worthReading reports whether the gids of slot n should be read now. If they are too many, it checks again when the limit has doubled.
func (k *Known) worthReading(ctx context.Context, j slotJournal, n int) (bool, error) {
	k.mu.RLock()
	f := k.slots[n]
	k.mu.RUnlock()
	if isFull := f.room < 0; isFull || f.misses < f.checkAt { // A full filter makes Added true, which costs a second lookup.
		return isFull, nil
	}
	limit := freeGids + gidsPerMiss*f.misses
	exceeds, err := j.SlotExceeds(ctx, n, limit)
	if err != nil || !exceeds {
		return err == nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := &k.slots[n]; now.taken == f.taken {
		now.checkAt = max(f.misses+limit/gidsPerMiss, now.misses+1)
	}
	return false, nil
}

func (k *Known) requestRebuild() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Build adds every gid of the journal. It builds the slots that were taken before the call and not during it.
func (k *Known) Build(ctx context.Context, j Journal) error {
	var before [slot.Count]uint64
	for n := range before {
		before[n], _ = k.state(n)
	}
	if err := j.Gids(ctx, k.Add); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for n, taken := range before {
		if taken > 0 && k.slots[n].taken == taken {
			k.slots[n].built = true
		}
	}
	return nil
}

func (k *Known) state(n int) (taken uint64, needsRebuild bool) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	f := &k.slots[n]
	return f.taken, !f.built || f.room < 0
}

// rebuild replaces the filter of slot n by one that is sized for the gids that read returns. This also drops trimmed gids.
// Calls must not overlap.
func (k *Known) rebuild(n int, read func() ([]txn.Gid, error)) error {
	f := &k.slots[n]
	k.mu.Lock()
	taken := f.taken
	f.added = []txn.Gid{}
	k.mu.Unlock()

	gids, err := read()
	capacity := max(k.minCapacity, len(gids)*3/2)
	set := bloom.NewWithEstimates(uint(capacity), falsePositiveRate)
	for _, gid := range gids {
		set.AddString(string(gid))
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil && f.taken == taken {
		for _, gid := range f.added {
			set.AddString(string(gid))
		}
		f.set, f.room, f.built = set, max(capacity-len(gids)-len(f.added), 0), true
	}
	f.added = nil
	return err
}

// slotJournal is a Journal that can read the gids of one slot.
type slotJournal interface {
	SlotGids(ctx context.Context, n int, page func([]txn.Gid)) error
	SlotExceeds(ctx context.Context, n, rows int) (bool, error)
}

// knownLoop builds the filters of the held slots. Until a slot's filter is built, its gids are looked up one by one.
func (r *Runner) knownLoop(ctx context.Context) {
	for pause := time.Second; ; {
		select {
		case <-r.known.wake:
		case <-ctx.Done():
			return
		}
		started := time.Now()
		err := r.rebuildFilters(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			r.cfg.Log.Debug("the gid filters are built", "took", time.Since(started))
			pause = time.Second
			continue
		}
		r.cfg.Log.Warn("the journal's gids could not be read; unknown gids are looked up one by one", "err", err)
		delay.Wait(ctx, pause)
		pause = min(2*pause, time.Minute)
		r.known.requestRebuild()
	}
}

func (r *Runner) rebuildFilters(ctx context.Context) error {
	paged, ok := r.journal.(slotJournal)
	if !ok {
		return r.known.Build(ctx, r.journal)
	}
	var lost error
	for n := range slot.Count {
		if _, needsRebuild := r.known.state(n); !needsRebuild || !r.holds(n) {
			continue
		}
		worth, err := r.known.worthReading(ctx, paged, n)
		if worth {
			err = r.known.rebuild(n, func() ([]txn.Gid, error) { return r.readGids(ctx, paged, n) })
		}
		if errors.Is(err, ErrUnavailable) {
			lost = err // affects only this slot
		} else if err != nil {
			return err
		}
	}
	return lost
}

// readGids reads the gids of a slot in the background. It pauses after large pages to leave the database to transactions.
func (r *Runner) readGids(ctx context.Context, j slotJournal, n int) (gids []txn.Gid, err error) {
	const smallPage, pausePerRead, extraWhenBusy = 100, 4, 30
	started := time.Now()
	err = j.SlotGids(ctx, n, func(page []txn.Gid) {
		if gids = append(gids, page...); len(page) > smallPage {
			took, before := time.Since(started), r.known.additions.Load()
			delay.Wait(ctx, pausePerRead*took)
			if r.known.additions.Load() != before { // The lookups that a filter saves cost less than this read.
				delay.Wait(ctx, extraWhenBusy*took)
			}
		}
		started = time.Now()
	})
	if err != nil {
		return nil, err
	}
	return gids, r.checkComplete(ctx, n)
}
