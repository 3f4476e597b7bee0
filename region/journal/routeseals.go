package journal

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file routes the steps of handovers and failovers to the databases.

// CheckSeals is Reached for many slots.
func (j *Journal) CheckSeals(ctx context.Context, seals map[int]*slot.Seal) (map[int]SealCheck, error) {
	parts, used := divideMap(j, seals, slotItself)
	found, err := gather(ctx, used, func(ctx context.Context, db *database) (map[int]SealCheck, error) {
		return db.CheckSeals(ctx, parts[db.index])
	})
	return union(found, slotItself), err
}

// Carried returns the unfinished records that left slot n with an epoch. They are complete once the epoch's seal is Reached.
func (j *Journal) Carried(ctx context.Context, n int, epoch slot.Epoch) ([][]byte, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) ([][]byte, error) { return db.Carried(ctx, n, epoch) })
}

// Freeze stops another region's chains up to an epoch until their seals are known, and returns their final positions (ADR 9).
// After an error, some chains may be frozen, as after a lost response. Repeat it before sealing any.
func (j *Journal) Freeze(ctx context.Context, origin int, at []Frozen) ([]Mark, error) {
	parts, used := divide(j, at, func(f Frozen) int { return f.Slot })
	return concat(gather(ctx, used, func(ctx context.Context, db *database) ([]Mark, error) {
		return db.Freeze(ctx, origin, parts[db.index])
	}))
}

// Cut moves a chain's events after a forced seal to the divergence record, and lowers its positions, in one SQL transaction (ADR 9).
// It returns those events, also when it is repeated. For the journal's own region, the caller must have closed the slot.
func (j *Journal) Cut(ctx context.Context, n int, seal slot.Seal) ([]record.Event, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) ([]record.Event, error) { return db.Cut(ctx, n, seal) })
}

// Bind is Cut for those of another region's chains that end exactly at their forced seals. It returns their slots in order.
func (j *Journal) Bind(ctx context.Context, origin int, seals map[int]slot.Seal) ([]int, error) {
	parts, used := divideMap(j, seals, slotItself)
	return concat(gather(ctx, used, func(ctx context.Context, db *database) ([]int, error) { return db.Bind(ctx, origin, parts[db.index]) }))
}

// Cuts returns the latest forced seal to which each of an origin's chains was cut.
func (j *Journal) Cuts(ctx context.Context, origin int) (map[int]slot.Seal, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (map[int]slot.Seal, error) { return db.Cuts(ctx, origin) })
	return union(found, slotItself), err
}

// PastCuts returns those Cuts after which a stale process has appended events.
func (j *Journal) PastCuts(ctx context.Context, origin int) (map[int]slot.Seal, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (map[int]slot.Seal, error) { return db.PastCuts(ctx, origin) })
	return union(found, slotItself), err
}

// OwnChain reads the chain of slot n in the seal's region.
func (j *Journal) OwnChain(ctx context.Context, n int, seal *slot.Seal) (OwnChain, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) (OwnChain, error) { return db.OwnChain(ctx, n, seal) })
}

// ReceivedChain is OwnChain for the chain of another region, which ends at its watermark.
func (j *Journal) ReceivedChain(ctx context.Context, n int, seal *slot.Seal) (OwnChain, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) (OwnChain, error) { return db.ReceivedChain(ctx, n, seal) })
}

// ResumeOwnChain lets an Applier continue a chain after the event shared. If it has forked, its later events move to the divergence record.
func (j *Journal) ResumeOwnChain(ctx context.Context, n int, seal *slot.Seal, shared record.Head, forked bool) error {
	return j.of(n).run(ctx, func(ctx context.Context, db *database) error { return db.ResumeOwnChain(ctx, n, seal, shared, forked) })
}

// Diverged lists all of a chain's divergences by number and epoch.
func (j *Journal) Diverged(ctx context.Context, origin, n int) ([]Divergence, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) ([]Divergence, error) { return db.Diverged(ctx, origin, n) })
}

// DivergencesBefore lists up to limit divergences by descending id, below before unless that is 0. With settled, it includes the settled ones.
func (j *Journal) DivergencesBefore(ctx context.Context, before int64, settled bool, limit int) ([]Divergence, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) ([]Divergence, error) {
		return db.DivergencesBefore(ctx, before, settled, limit)
	})
	all := slices.Concat(found...)
	slices.SortFunc(all, func(a, b Divergence) int { return cmp.Compare(b.ID, a.ID) })
	if limit >= 0 && len(all) > limit {
		all = all[:limit]
	}
	return all, err
}

// SettleDivergence records who has settled a divergence and how, in 1 to SettleBytesMax bytes. The first text stays.
func (j *Journal) SettleDivergence(ctx context.Context, id int64, text string) error {
	return j.all[max(id, 0)%int64(len(j.all))].run(ctx, func(ctx context.Context, db *database) error { return db.SettleDivergence(ctx, id, text) })
}
