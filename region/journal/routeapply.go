package journal

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file divides a batch of another region's events among the databases.

// idleOffsetEvery is how often a database saves a partition's offset while only the other databases get events.
const idleOffsetEvery = 30 * time.Second

// Applier returns a new Applier. From now on the Journal knows which chains are its own region's.
func (j *Journal) Applier(cfg ApplyConfig) *Applier {
	a := &Applier{j: j}
	for _, db := range j.all {
		a.parts = append(a.parts, db.Applier(cfg))
	}
	return a
}

// In returns an Applier with the same state that saves offsets only in a view's databases.
func (a *Applier) In(view *Journal) *Applier { return &Applier{view, a.parts} }

// Apply writes a batch. Concurrent calls share SQL transactions. On nil, everything in the Result is durable. After an error,
// each database may have all of its part or none, and the batch may be repeated. The caller must resend the events of Gaps and Waiting.
func (a *Applier) Apply(ctx context.Context, b Batch) (Result, error) {
	events, _ := divide(a.j, b.Events, slotOfEvent)
	poison, _ := divide(a.j, b.Poison, func(p Poison) int { return p.Slot })
	partition := [2]int{b.Origin, b.Part}
	savesOffset := func(db *database) bool { return b.Offset >= 0 && slices.Contains(a.j.covered, db) }
	used := (&Journal{a.j.shared, a.j.all}).where(func(db *database) bool {
		saved, _ := a.parts[db.index].offsetSaved.Load(partition)
		savedAt, _ := saved.(time.Time)
		isOffsetDue := len(b.Events) == 0 || time.Since(savedAt) > idleOffsetEvery
		return len(events[db.index])+len(poison[db.index]) > 0 || savesOffset(db) && isOffsetDue
	})
	results, err := gather(ctx, used, func(ctx context.Context, db *database) (Result, error) {
		part := Batch{Origin: b.Origin, Part: b.Part, Offset: -1, Events: events[db.index], Poison: poison[db.index]}
		if savesOffset(db) {
			part.Offset = b.Offset
			a.parts[db.index].offsetSaved.Store(partition, time.Now())
		}
		return a.parts[db.index].Apply(ctx, part)
	})
	for i := range results[1:] {
		results[0].add(&results[1+i])
	}
	return results[0], err
}

func (r *Result) add(other *Result) {
	r.Applied += other.Applied
	r.Duplicates += other.Duplicates
	r.Dropped += other.Dropped
	r.Unsure = cmp.Or(r.Unsure, other.Unsure)
	r.Gaps = append(r.Gaps, other.Gaps...)
	r.Waiting = append(r.Waiting, other.Waiting...)
	r.Stopped = append(r.Stopped, other.Stopped...)
	r.Diverged = append(r.Diverged, other.Diverged...)
	r.Cuts = append(r.Cuts, other.Cuts...)
	r.Again = append(r.Again, other.Again...)
	r.Marks = append(r.Marks, other.Marks...)
	r.DecidedAt = append(r.DecidedAt, other.DecidedAt...)
	if r.FirstApplied == nil {
		r.FirstApplied = map[int]uint64{}
	}
	maps.Copy(r.FirstApplied, other.FirstApplied)
}

// ForcedSeal returns the latest forced seal of a chain that the Applier knows, or nil. It reads nothing.
func (a *Applier) ForcedSeal(origin, n int) *slot.Seal {
	return a.parts[a.j.of(n).index].ForcedSeal(origin, n)
}

// ForgetBounds makes later batches check each forced seal again. Call it when the journal has lost commits.
func (a *Applier) ForgetBounds() {
	for _, part := range a.parts {
		part.ForgetBounds()
	}
}
