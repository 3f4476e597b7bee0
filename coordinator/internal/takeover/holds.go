package takeover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/internal/holdwaiver"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file recreates holds at the replicas (ADR 9).
//
// A surviving transaction may have reserved money at the failed region. A replica that spent that money could not confirm it.
// Such a transaction is open at its slot's holder, or finished in its region's chain. A replica is therefore promoted only after
// every surviving slot is reported, and each reported hold and effect is applied or blocks its account.
// A silent coordinator may have a hold on any account, so only its answer, its failover or an admin's waiver ends the wait.

// holds is the state of that work. Lock it before posts.
type holds struct {
	mu sync.Mutex
	// epochs has the epoch for which each slot's holds are in owed.
	epochs    [slot.Count]slot.Epoch
	owed      map[int][]*post
	inquiries map[int]*inquiry // by failed region
}

// recreateHolds posts the known effects and recreates the holds, for all slots that this region has taken from a failed one.
func (s *Service) recreateHolds(ctx context.Context, owners *slot.Map, lost int) error {
	h := &s.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	fresh := map[int]slot.Epoch{}
	for _, n := range takenSlots(owners, lost) {
		if o := &owners[n]; o.Region == s.Region && h.epochs[n] != o.Epoch {
			fresh[n] = o.Epoch
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	q := h.inquiries[lost]
	if q == nil || !maps.Equal(q.slots, fresh) {
		q = newInquiry(lost, fresh)
		h.inquiries[lost] = q
		s.posts.mu.Lock()
		clear(s.posts.accepted)
		s.posts.mu.Unlock()
	}
	var asking sync.WaitGroup
	asking.Go(func() { s.ask(ctx, q) })
	err := s.readEndedChains(ctx, q)
	asking.Wait()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBehind, err)
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	// Effects come first, because a hold may depend on a credit.
	owners = s.Place.Owners()
	missing := errors.Join(q.incomplete(owners), s.readThirdRegions(ctx, owners, q), s.oweEndedChains(ctx, owners, q), s.postBacklog(ctx, owners, q.withinSeals(q.otherEnds)))
	if err := s.unlessWaived(ctx, q, missing); err != nil {
		return err
	}
	calls := slices.Collect(maps.Values(q.holds))
	s.callProvenFirst(calls, false)
	// Unfinished commits and this region's unapplied ones are among the holds. Their credits matter only after a refusal.
	if slices.ContainsFunc(calls, func(p *post) bool { return !p.done }) {
		s.posts.mu.Lock()
		s.posts.add(q.confirming)
		s.posts.mu.Unlock()
		q.confirming = nil
		if err := s.unlessWaived(ctx, q, s.postBacklog(ctx, owners, q.withinSeals(q.ownEnds))); err != nil {
			return err
		}
	}
	for _, p := range calls {
		if !p.done {
			h.owed[p.call.AccountSlot] = append(h.owed[p.call.AccountSlot], p)
		}
	}
	for n, epoch := range fresh {
		h.epochs[n] = epoch
	}
	delete(h.inquiries, lost)
	s.Log.Info("read the holds on the failed region's accounts", "slots", len(fresh), "holds", len(calls))
	return nil
}

// callProvenFirst keeps an unproven hold from taking the money of a proven one, whose transaction commits without another check.
func (s *Service) callProvenFirst(holds []*post, isRefusalFinal bool) {
	proven := slices.DeleteFunc(slices.Clone(holds), func(p *post) bool { return p.isUnproven })
	s.call(proven)
	isWaiting := map[int]bool{}
	for _, p := range proven {
		if !p.done && (!p.refused || !isRefusalFinal) {
			isWaiting[p.call.AccountSlot] = true
		}
	}
	s.call(slices.DeleteFunc(slices.Clone(holds), func(p *post) bool { return !p.isUnproven || isWaiting[p.call.AccountSlot] }))
}

// unlessWaived returns nil if nothing is missing, or if an admin has accepted that for all of q's slots.
func (s *Service) unlessWaived(ctx context.Context, q *inquiry, missing error) error {
	if missing == nil {
		return nil
	}
	waived, err := holdwaiver.Covers(ctx, s.Arbiter, s.Place.RegionName(q.lost), q.slots)
	if !waived {
		return fmt.Errorf("%w: holds are unknown (see lockstep region waive-holds --help): %w", ErrBehind, errors.Join(missing, err))
	}
	s.Log.Warn("promoting accounts without all of their holds, by an admin's waiver", "slots", len(q.slots), "err", missing)
	return nil
}

// retryHolds repeats the failed holds of slot n. Each that remains blocks its account; see unappliedIn.
// A refusal is final once the slot's effects are all posted: the transaction has ended, or it depends on an unreplicated credit.
func (s *Service) retryHolds(n int, allPosted bool) {
	h := &s.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	s.callProvenFirst(h.owed[n], allPosted)
	for _, p := range h.owed[n] {
		if p.refused && allPosted {
			p.done = true
			s.Log.Warn("a replica refused to recreate a hold", "gid", string(p.call.Gid), "branch", string(p.call.Branch), "why", p.said)
		}
	}
	h.owed[n] = slices.DeleteFunc(h.owed[n], func(p *post) bool { return p.done })
}
