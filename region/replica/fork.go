package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file ends a fork among the survivors of a failover, which have received different branches of the failed region's chain.
//
// The forced seal names one branch. A survivor with another moves it to its divergence record, as it does with events past the
// seal, and a recovery settles its commits. Replicas keep the effects of both branches: the barrier posts a gid's branches once.

// reachSealedBranch is reachSlot for a chain that may be on another branch than the seal, or be stopped by one.
func (s *Service) reachSealedBranch(ctx context.Context, o *origin, n int, seal *slot.Seal) error {
	var err error
	if !o.leavesFork(n) {
		if err = s.reachSlot(ctx, o, n, seal); err == nil || !o.stopped(n) && !errors.Is(err, journal.ErrContradicts) {
			return err
		}
	}
	if failed := s.followSeal(ctx, o, n, seal); failed != nil {
		return errors.Join(err, failed)
	}
	return s.reachSlot(ctx, o, n, seal)
}

// followSeal replaces the events after the fork with those of a region that has the sealed event. It is safe to repeat.
func (s *Service) followSeal(ctx context.Context, o *origin, n int, seal *slot.Seal) error {
	source, err := s.regionWithSeal(ctx, n, seal)
	if err != nil {
		return err
	}
	chain, err := s.cfg.Journal.ReceivedChain(ctx, n, seal)
	if err != nil {
		return err
	}
	shared, err := lastShared(ctx, seal, chain, func(after uint64) ([]record.Event, error) {
		return s.eventsAt(ctx, source, o.peer.Index, n, after, 1)
	})
	if err != nil {
		return err
	}
	if chain.End == seal.Seq { // An earlier attempt may have completed the chain. The next owner's events can depend on it by now.
		last, _, err := chain.At(ctx, seal.Seq)
		if err != nil {
			return err
		}
		if last == boundOf(n, *seal).Head {
			shared = last
		}
	}
	forked := shared.Seq < chain.End
	o.setLeavesFork(n, true)
	if err := s.cfg.Journal.ResumeOwnChain(ctx, n, seal, shared, forked); err != nil {
		o.setLeavesFork(n, !errors.Is(err, journal.ErrOvertaken))
		return err
	}
	if forked {
		s.log.Warn("this region had another branch of a failed region's history than the forced seal; it was moved to the divergence record",
			"origin", o.peer.Name, "slot", n, "after", shared.Seq)
		if s.cfg.Cut != nil {
			s.cfg.Cut(o.peer.Index, n, shared.Seq)
		}
	}
	for after := shared.Seq; after < seal.Seq; {
		events, err := s.eventsAt(ctx, source, o.peer.Index, n, after, fillEvents)
		if err == nil {
			after, err = s.applyUpTo(ctx, n, seal, after, events)
		}
		if err != nil {
			return err
		}
	}
	o.settled([]journal.Mark{{Origin: o.peer.Index, Slot: n, Head: boundOf(n, *seal).Head, Bounded: o.boundedAt(n)}})
	o.setLeavesFork(n, false)
	return nil
}

// leavesFork reports whether followSeal has begun and not finished. The position in memory may then be above the journal's.
func (o *origin) leavesFork(n int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.slots[n].leavesFork
}

func (o *origin) setLeavesFork(n int, leaves bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.slots[n].leavesFork = leaves
}

// regionWithSeal returns a region whose chain leads to a seal. The hash of the sealed event covers all before it.
func (s *Service) regionWithSeal(ctx context.Context, n int, seal *slot.Seal) (*origin, error) {
	failures := fmt.Errorf("no other region has supplied the sealed event %d", seal.Seq)
	if seal.Seq == 0 {
		return nil, failures
	}
	for _, peer := range s.peers() {
		events, err := s.eventsAt(ctx, peer, seal.Epoch.Region(), n, seal.Seq-1, 1)
		if err == nil && events[0].Head == boundOf(n, *seal).Head {
			return peer, nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, failures
}
