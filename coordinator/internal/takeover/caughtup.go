package takeover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file prepares replicas for promotion. The first slot does the work for all slots of the failed region.

// setback is a failure of that work. Other slots get the same error for retryPause, instead of each repeating the requests.
type setback struct {
	err error
	at  time.Time
}

const retryPause = 100 * time.Millisecond

// CaughtUp is place.Config.CaughtUp. A failed call keeps everything that it has read and posted.
func (s *Service) CaughtUp(ctx context.Context, m engine.Move) error {
	lost := m.Owner.Seal.Epoch.Region()
	if last, ok := s.setbacks.Load(lost); ok && time.Since(last.(setback).at) < retryPause {
		return last.(setback).err
	}
	owners := s.Place.Owners()
	if m.Owner.Lost != 0 && m.Owner.Risk.Complete && !ownsNothing(owners, s.Place.RegionName(lost)) { // Any of its slots could still commit a debit.
		return fmt.Errorf("%w: not all of its slots are taken", ErrBehind)
	}
	err := s.readDecided(ctx, owners, lost)
	if err == nil {
		err = s.recreateHolds(ctx, owners, lost)
	}
	if err != nil {
		s.setbacks.Store(lost, setback{err, time.Now()})
		return err
	}
	isPosted, err := s.retryPosts(ctx, m.Slot)
	if err != nil {
		return err
	}
	s.retryHolds(m.Slot, isPosted)
	return nil
}

// readDecided notes every effect that the failed region committed and that the replicas may lack.
func (s *Service) readDecided(ctx context.Context, owners *slot.Map, lost int) error {
	p := &s.posts
	p.mu.Lock()
	defer p.mu.Unlock()
	taken, ends := takenSlots(owners, lost), map[chain]uint64{}
	for _, n := range taken {
		o := &owners[n]
		if o.Seal == nil || o.Seal.Epoch < o.Lost {
			return fmt.Errorf("%w: slot %d has no seal", ErrBehind, n)
		}
		if at := (chain{lost, n}); p.backlogs[at].readAt(o.Epoch) < o.Seal.Seq {
			ends[at] = o.Seal.Seq
		}
	}
	if err := s.oweBacklog(ctx, owners, ends, "its seal is"); err != nil {
		return err
	}
	found, err := s.readPosts(ctx, owners, slices.DeleteFunc(taken, func(n int) bool { return p.epochs[n] == owners[n].Epoch }))
	if err != nil {
		return err
	}
	for _, l := range found {
		if l.unposted != nil {
			return l.unposted
		}
	}
	// Records of slots that another coordinator has taken are never collected.
	maps.DeleteFunc(p.read, func(n int, r readAt) bool { return owners[n].Lost == 0 || owners[n].Epoch != r.epoch })
	return nil
}

// postBacklog reads surviving chains up to ends, and then posts the new effects of all failed-over slots together.
func (s *Service) postBacklog(ctx context.Context, owners *slot.Map, ends map[chain]uint64) error {
	p := &s.posts
	p.mu.Lock()
	defer p.mu.Unlock()
	err := s.oweBacklog(ctx, owners, ends, "its region has published")
	var unsent []*post
	for n, owed := range p.owed {
		for _, one := range owed {
			if !one.sent && owners[n].Region == s.Region && owners[n].Forced() {
				unsent = append(unsent, one)
			}
		}
	}
	if err := s.dropVoid(ctx, unsent); err != nil {
		return err
	}
	if len(unsent) > 0 {
		s.Applier.Yield(callsOf(unsent), func() []*engine.Call {
			s.postPatiently(slices.Clone(unsent))
			return callsOf(slices.DeleteFunc(unsent, func(p *post) bool { return !p.sent || !p.done }))
		})
	}
	return err
}

func callsOf(posts []*post) []*engine.Call {
	calls := make([]*engine.Call, len(posts))
	for i, p := range posts {
		calls[i] = p.call
	}
	return calls
}

// postPatiently is postAll that waits a little for a circuit breaker to close. A backlog usually follows an outage of its
// participant, and whatever is left here costs one request for each slot and each blocked account.
func (s *Service) postPatiently(owed []*post) {
	const waits, pause = 12, 250 * time.Millisecond
	for range waits {
		owed = slices.DeleteFunc(s.postAll(owed), func(p *post) bool { return !p.deferred })
		if len(owed) <= smallestPage {
			return
		}
		time.Sleep(pause)
	}
}

// retryPosts repeats the failed effects of slot n, and reports whether none is left.
func (s *Service) retryPosts(ctx context.Context, n int) (bool, error) {
	p := &s.posts
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := s.dropVoid(ctx, p.owed[n]); err != nil {
		return false, err
	}
	p.owed[n] = s.postAll(p.owed[n])
	return len(p.owed[n]) == 0, nil
}

// dropVoid ends the posts whose branches an operator has voided since their unfinished records were read.
// It holds back those whose records are corrupt. The caller holds posts.mu.
func (s *Service) dropVoid(ctx context.Context, owed []*post) error {
	// A post with the function applied comes from a finished record.
	owed = slices.DeleteFunc(slices.Clone(owed), func(p *post) bool { return p.done || p.applied != nil })
	gids := make([]string, len(owed))
	for i, p := range owed {
		gids[i] = string(p.call.Gid)
	}
	slices.Sort(gids)
	records, corrupt := map[string]*record.Tx{}, map[string]error{}
	if err := s.readRecords(ctx, slices.Compact(gids), records, corrupt); err != nil {
		return fmt.Errorf("%w: %w", ErrBehind, err)
	}
	for _, p := range owed {
		cause := corrupt[string(p.call.Gid)]
		if cause != nil && !p.mayBeVoid {
			p.said = "it may be void, and its record cannot be read; run lockstep drift run: " + cause.Error()
			s.Log.Error("a branch is not posted, and its account will be blocked", "gid", string(p.call.Gid), "branch", string(p.call.Branch), "why", p.said)
		}
		p.mayBeVoid = cause != nil
		if tx := records[string(p.call.Gid)]; tx != nil {
			i := slices.IndexFunc(tx.State.Branches, func(b txn.Branch) bool { return b.ID == p.call.Branch })
			p.done = i >= 0 && tx.State.IsVoid(i)
		}
	}
	return nil
}

// readRecords adds each known transaction to records or to corrupt. It finds the corrupt ones by halving the list.
func (s *Service) readRecords(ctx context.Context, gids []string, records map[string]*record.Tx, corrupt map[string]error) error {
	found, err := s.Journal.GetAll(ctx, gids)
	switch {
	case !errors.Is(err, record.ErrCorrupt):
		maps.Copy(records, found)
		return err
	case len(gids) == 1:
		corrupt[gids[0]] = err
		return nil
	}
	if err := s.readRecords(ctx, gids[:len(gids)/2], records, corrupt); err != nil {
		return err
	}
	return s.readRecords(ctx, gids[len(gids)/2:], records, corrupt)
}

// postAll returns the calls that failed. It repeats them while any succeeds, because a debit can depend on a credit,
// and while smaller pages may help. The caller holds posts.mu.
func (s *Service) postAll(owed []*post) []*post {
	done := func(p *post) bool { return p.done }
	owed = slices.DeleteFunc(owed, done)
	for again := len(owed) > 0; again; {
		before, pageSize := len(owed), s.nextPage()
		s.call(owed)
		for _, p := range owed {
			s.posts.accepted[branchKey{p.call.Gid, p.call.Branch}] = p.done
		}
		owed = slices.DeleteFunc(owed, done)
		again = len(owed) < before || len(owed) > smallestPage && s.nextPage() < pageSize
	}
	return owed
}
