package journal

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file routes a seed. Its source and its target may have different numbers of databases.

// SeedState reads the state of the journal of the region with the index own.
func (j *Journal) SeedState(ctx context.Context, own int) (SeedState, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (SeedState, error) { return db.SeedState(ctx, own) })
	var all SeedState
	for i, part := range found {
		all.Ends = append(all.Ends, slices.DeleteFunc(part.Ends, func(m Mark) bool { return !j.all[i].has(m.Slot) })...)
		all.LastID = max(all.LastID, j.all[i].globalID(part.LastID))
		all.Events = append(all.Events, part.Events...)
		all.Overrulings = append(all.Overrulings, part.Overrulings...)
	}
	return all, err
}

// SeedRows returns the next page of rows after an id, in order. It is empty at the end.
func (j *Journal) SeedRows(ctx context.Context, after int64) ([]SeedRow, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) ([]SeedRow, error) { return db.SeedRows(ctx, after) })
	if err != nil {
		return nil, err
	}
	// The caller continues after the last id, so the page must not pass a row that some database has not returned yet.
	complete := int64(math.MaxInt64)
	for _, part := range found {
		if len(part) > 0 {
			complete = min(complete, part[len(part)-1].ID)
		}
	}
	page := slices.DeleteFunc(slices.Concat(found...), func(r SeedRow) bool { return r.ID > complete })
	slices.SortFunc(page, func(a, b SeedRow) int { return cmp.Compare(a.ID, b.ID) })
	return page, nil
}

// SeedUnfinished reports whether a seed has begun and not finished in some database.
func (j *Journal) SeedUnfinished(ctx context.Context) (bool, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (bool, error) { return db.SeedUnfinished(ctx) })
	return slices.Contains(found, true), err
}

// BeginSeed moves the events past forced seals to the divergence record. seals has all of the arbiter's, oldest first.
// They must be read after the goal, and the source must not have been failed over by then.
func (j *Journal) BeginSeed(ctx context.Context, own int, goal SeedState, seals map[int][]slot.Seal) (*Seeding, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (*databaseSeeding, error) {
		return db.BeginSeed(ctx, own, goal, seals)
	})
	if err != nil {
		return nil, err
	}
	return &Seeding{j, found}, nil
}

// Add stores a page of the source's rows as they were at the goal. Replication brings the later events.
func (s *Seeding) Add(ctx context.Context, page []SeedRow) error {
	parts, _ := divide(s.j, page, func(r SeedRow) int { return r.Slot })
	return s.j.inTurn(ctx, func(ctx context.Context, db *database) error { return s.parts[db.index].Add(ctx, parts[db.index]) })
}

// Finish raises the positions to the goal, including the applied ones. The participants must have every effect up to there.
// latest is the source's state after its last page. Each database finishes in one SQL transaction.
func (s *Seeding) Finish(ctx context.Context, latest SeedState) error {
	return s.j.inTurn(ctx, func(ctx context.Context, db *database) error { return s.parts[db.index].Finish(ctx, latest) })
}

// BecomeReplicaOf turns a copy of a region's journal into the starting point for another region. No coordinator may be using it.
// own is the other region's index, or 0 for a new region. If it is interrupted between databases, Identity reports a conflict.
func (j *Journal) BecomeReplicaOf(ctx context.Context, source, own int) error {
	j.requireID(0)
	return j.inTurn(ctx, func(ctx context.Context, db *database) error { return db.BecomeReplicaOf(ctx, source, own) })
}
