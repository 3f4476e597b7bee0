package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file gives a journal its own region's events again, after its disks were lost, restored or forked.
// The other regions have everything up to a seal.
//
// A slot's epochs arrive in order, whichever region owned them. Another region's epoch waits until the own chain is cut at each
// earlier forced seal, and the next own epoch waits for that epoch. So a chain is cut as it passes each of those seals.

// regainHandedOver regains the chains that this region ended by a handover. Until then, the next owner's events wait for the seal.
func (s *Service) regainHandedOver(ctx context.Context) error {
	all, err := s.cfg.AllSeals(ctx)
	if err != nil {
		return err
	}
	last := map[int]*slot.Seal{}
	for n, seals := range all {
		for _, seal := range seals {
			if seal.Epoch.Region() == s.cfg.Index {
				last[n] = &seal
			}
		}
	}
	published, err := s.cfg.Journal.Published(ctx, s.cfg.Index)
	if err != nil {
		return err
	}
	for _, mark := range published {
		if seal := last[mark.Slot]; seal != nil && (seal.Forced || mark.Head.Seq >= seal.Seq) { // Returned regains up to a forced seal.
			delete(last, mark.Slot)
			if mark.Head.Seq >= seal.Seq { // A seed may have skipped its gap.
				s.gaps.note(s.cfg.Index, mark.Slot, 0, nil)
			}
		}
	}
	var chains errgroup.Group // The journal merges concurrent reads and writes.
	chains.SetLimit(fillsAtOnce)
	for _, n := range slices.Sorted(maps.Keys(last)) { // A slot may wait for another region's events, so the others continue.
		chains.Go(func() error {
			if err := s.regainToHandover(ctx, n, last[n]); err != nil {
				return fmt.Errorf("slot %d: %w", n, err)
			}
			return nil
		})
	}
	return chains.Wait()
}

// regainToHandover begins with the last failover before the handover, because old disks may have events past its seal.
func (s *Service) regainToHandover(ctx context.Context, n int, seal *slot.Seal) error {
	uncut, err := s.uncutBefore(ctx, n, seal)
	if err == nil && len(uncut) > 0 {
		_, err = s.Returned(ctx, n, uncut[len(uncut)-1])
	}
	if err != nil {
		return err
	}
	return s.regain(ctx, n, seal)
}

// uncutBefore returns this region's forced seals between the journal's latest cut and a seal, oldest first.
func (s *Service) uncutBefore(ctx context.Context, n int, seal *slot.Seal) ([]slot.Seal, error) {
	if s.cfg.Seals == nil {
		return nil, nil
	}
	all, err := s.cfg.Seals(ctx, n)
	if err != nil {
		return nil, err
	}
	forced := slices.DeleteFunc(slices.Clone(all), func(f slot.Seal) bool {
		return !f.Forced || f.Epoch.Region() != s.cfg.Index || f.Epoch >= seal.Epoch || slot.Overtaken(all, f)
	})
	if len(forced) == 0 {
		return nil, nil
	}
	cuts, err := s.cfg.Journal.Cuts(ctx, s.cfg.Index)
	return slices.DeleteFunc(forced, func(f slot.Seal) bool { return f.Epoch <= cuts[n].Epoch }), err
}

// regain makes the own chain of a slot the one that a seal ends. Under a forced seal, events of another branch move to the divergence record.
func (s *Service) regain(ctx context.Context, n int, seal *slot.Seal) (failure error) {
	defer func() { s.gaps.note(s.cfg.Index, n, 0, failure) }()
	reached, err := s.cfg.Journal.Reached(ctx, n, seal)
	if reached || err != nil && !errors.Is(err, journal.ErrContradicts) {
		return err
	}
	own, err := s.cfg.Journal.OwnChain(ctx, n, seal)
	if err != nil {
		return err
	}
	// A concurrent call may have reached the seal meanwhile, which would look like a fork.
	if reached, err = s.cfg.Journal.Reached(ctx, n, seal); reached || err != nil && !errors.Is(err, journal.ErrContradicts) {
		return err
	}
	shared, err := lastShared(ctx, seal, own, func(after uint64) ([]record.Event, error) { return s.fillFrom(ctx, s.cfg.Index, nil, n, after) })
	if err != nil {
		return err
	}
	forked := shared.Seq < own.End
	if err := s.cfg.Journal.ResumeOwnChain(ctx, n, seal, shared, forked); err != nil {
		return err
	}
	if forked && s.cfg.Cut != nil {
		s.log.Warn("this region's history of a slot had forked; its events were moved to the divergence record", "slot", n, "after", shared.Seq)
		s.cfg.Cut(s.cfg.Index, n, shared.Seq)
	}
	return s.regainAfter(ctx, n, seal, shared.Seq)
}

// regainAfter applies the rest of an own chain. Its cuts remove nothing, because events past an earlier seal have left as a fork.
func (s *Service) regainAfter(ctx context.Context, n int, seal *slot.Seal, after uint64) error {
	uncut, err := s.uncutBefore(ctx, n, seal)
	if err != nil {
		return err
	}
	for after < seal.Seq {
		for ; len(uncut) > 0 && uncut[0].Seq <= after; uncut = uncut[1:] {
			if _, err := s.cutOwn(ctx, n, uncut[0]); err != nil {
				return err
			}
		}
		if after, err = s.regainPage(ctx, n, seal, after); err != nil {
			return err
		}
	}
	return nil
}

// lastShared returns the last event of a journal's chain that the fetched chain continues. Each hash covers all earlier events,
// so a binary search finds it. An event that either side has trimmed is older than any fork that can be repaired.
func lastShared(ctx context.Context, seal *slot.Seal, own journal.OwnChain, fetch func(after uint64) ([]record.Event, error)) (record.Head, error) {
	var shared record.Head
	low, high := uint64(1), min(own.End, seal.Seq-1)
	for seq := high; low <= high; seq = low + (high-low)/2 { // The first probe is the last event, because forks are rare.
		head, known, err := own.At(ctx, seq)
		if err != nil {
			return shared, err
		}
		if known {
			next, err := fetch(seq)
			switch {
			case err == nil && !next[0].Follows(head):
				high = seq - 1
				continue
			case err == nil:
				shared = head
			case !errors.Is(err, errGone) && !errors.Is(err, errNotKept):
				return shared, err
			}
		}
		low = seq + 1
	}
	if shared.Seq != high {
		return shared, fmt.Errorf("event %d is needed, but %w; restore a backup of another region with --seed (docs/backup.md)", high+1, errNotKept)
	}
	return shared, nil
}

// regainPage applies the next events of an own chain, and returns the number of the last.
func (s *Service) regainPage(ctx context.Context, n int, seal *slot.Seal, after uint64) (uint64, error) {
	events, err := s.fillFrom(ctx, s.cfg.Index, nil, n, after)
	if err != nil {
		return 0, err
	}
	return s.applyUpTo(ctx, n, seal, after, events)
}

// applyUpTo applies the events that follow a number up to a seal, and returns the number of the last.
func (s *Service) applyUpTo(ctx context.Context, n int, seal *slot.Seal, after uint64, events []record.Event) (uint64, error) {
	events = slices.DeleteFunc(events, func(e record.Event) bool { return e.Head.Seq > seal.Seq })
	res, err := s.apply.Apply(ctx, journal.Batch{Origin: seal.Epoch.Region(), Part: n % s.cfg.Partitions, Offset: -1, Events: events})
	switch {
	case err != nil:
		return 0, err
	case len(res.Stopped) > 0:
		return 0, errors.New(res.Stopped[0].Reason)
	case len(res.Marks) > 0 && res.Marks[0].Head.Seq > after:
		return res.Marks[0].Head.Seq, nil
	case res.Unsure != nil:
		return 0, res.Unsure
	}
	return 0, fmt.Errorf("event %d waits for the other regions' events before it", after+1)
}
