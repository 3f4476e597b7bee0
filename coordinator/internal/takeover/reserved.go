package takeover

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps the gid of a lost commit for its original request after the failed region was given up.
//
// Giving it up stores a finding for each posting without a record, and only then ends the slots' recovery.
// So a list of findings is complete for a slot if it was read after that end was seen.

const (
	reservedPoll    = 250 * time.Millisecond
	reservedTimeout = 10 * time.Second
)

// reservedGids is immutable. Its owners were read before its gids.
type reservedGids struct {
	owners *slot.Map
	gids   map[txn.Gid]bool
}

// IsReserved is planning.Planner.IsReserved.
func (s *Service) IsReserved(gid txn.Gid) bool { return s.reserved.Load().has(gid, s.Place.Owners()) }

// has is true for every gid of a slot whose findings may not have been read yet.
func (r *reservedGids) has(gid txn.Gid, owners *slot.Map) bool {
	n := slot.Of(string(gid))
	if r == nil {
		return owners[n].Forced() && owners[n].Lost == 0
	}
	hasMissedFailover := owners[n].Forced() && !owners[n].Risk.Complete && r.owners[n].Epoch != owners[n].Epoch
	return r.gids[gid] || r.owners[n].MayLackCommits() || hasMissedFailover
}

// FollowReserved keeps IsReserved up to date until ctx ends.
func (s *Service) FollowReserved(ctx context.Context) {
	var isStale atomic.Bool
	var watch sync.WaitGroup
	defer watch.Wait()
	watch.Go(func() { reconcile.WatchFindings(ctx, s.Arbiter, func() { isStale.Store(true) }) })
	for ctx.Err() == nil {
		pause := reservedPoll
		if owners, last := s.Place.Owners(), s.reserved.Load(); owners != nil && (isStale.Swap(false) || last == nil || last.owners != owners) {
			if err := s.readReserved(ctx, owners); err != nil && ctx.Err() == nil {
				s.Log.Warn("could not read the findings of lost transactions; using the last known list", "err", err)
				isStale.Store(true)
				pause = reservedTimeout
			}
		}
		if isCurrent := s.reserved.Load() != nil && !isStale.Load(); isCurrent {
			tasks.RoundEnded(ctx, nil)
		}
		delay.Wait(ctx, pause)
	}
}

func (s *Service) readReserved(ctx context.Context, owners *slot.Map) error {
	ctx, cancel := context.WithTimeout(ctx, reservedTimeout)
	defer cancel()
	findings, err := reconcile.List(ctx, s.Arbiter)
	if err != nil {
		return err
	}
	gids := map[txn.Gid]bool{}
	for i := range findings {
		if f := &findings[i]; f.IsLostTransaction() && f.Status != reconcile.Repaired { // An accepted posting still has its gid.
			gids[txn.Gid(f.Gid)] = true
		}
	}
	s.reserved.Store(&reservedGids{owners: owners, gids: gids})
	return nil
}
