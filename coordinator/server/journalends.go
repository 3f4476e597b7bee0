package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file checks that the journal has every commit that the arbiter does not.

var errJournalBehind = errors.New("the journal is behind")

// requireRemovedDecisions fails unless the journal has each transaction whose decision the arbiter has removed.
func (s *Server) requireRemovedDecisions(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	marks, _, err := s.regions.arbiter.TrimMarks(ctx)
	if err != nil || len(marks) == 0 {
		return err
	}
	ends, err := s.journalEnds(ctx)
	if err != nil {
		return err
	}
	for origin, chains := range marks {
		for n, seq := range chains {
			if end := ends[[2]int{origin, n}]; end < seq {
				return fmt.Errorf("%w: it has slot %d of %s up to event %d, and the arbiter only after event %d", errJournalBehind, n, s.regions.place.RegionName(origin), end, seq)
			}
		}
	}
	return nil
}

// prepareRegion precedes a takeover or a promotion. The probe's result may be older than a rollback of the journal.
func (s *Server) prepareRegion(ctx context.Context, kind survival.Kind, owners *slot.Map) error {
	if err := s.requireRemovedDecisions(ctx); err != nil {
		s.regions.hasRemoved.Store(false) // The probe checks again, so that an outdated region gives way to a covered one.
		return err
	}
	if kind != survival.Promote {
		return nil
	}
	return s.preparePromotion(ctx, owners)
}

// preparePromotion does the work of survival.Promote.
//
// The region's own chains must end at their forced seals. The takeover would otherwise skip a decision because of a finish past
// a seal, and the later cut would remove its only record. A region on empty disks makes no such cut by itself.
func (s *Server) preparePromotion(ctx context.Context, owners *slot.Map) error {
	own := s.regions.place.Index()
	cuts, cutsErr := s.journal.Cuts(ctx, own)
	ends, endsErr := s.journalEnds(ctx)
	seals, err := s.regions.arbiter.AllSeals(ctx)
	if err := errors.Join(cutsErr, endsErr, err); err != nil {
		return err
	}
	for n, o := range owners {
		if cuts[n].Epoch < o.LostBy(own) {
			return fmt.Errorf("slot %d was failed over, and the journal is not cut back to its seal yet", n)
		}
		for _, seal := range seals[n] { // The takeover would wait for these events, and the arbiter has only their decisions.
			origin := seal.Epoch.Region()
			if origin != own && origin != o.Epoch.Region() && !slot.Overtaken(seals[n], seal) && ends[[2]int{origin, n}] < seal.Seq {
				return fmt.Errorf("the journal lacks the last events of slot %d from %s; start a region that has them", n, s.regions.place.RegionName(origin))
			}
		}
	}
	return s.regions.place.RestoreDefinitions(ctx)
}

// journalEnds returns the last event of each chain in the journal, by origin and slot, including unpublished ones.
func (s *Server) journalEnds(ctx context.Context) (map[[2]int]uint64, error) {
	const page = 1000
	own := s.regions.place.Index()
	marks, marksErr := s.journal.Marks(ctx)
	published, err := s.journal.Published(ctx, own)
	if err = errors.Join(err, marksErr); err != nil {
		return nil, err
	}
	ends := map[[2]int]uint64{}
	for _, m := range slices.Concat(marks, published) {
		ends[[2]int{m.Origin, m.Slot}] = m.Head.Seq
	}
	var reads errgroup.Group
	merged, ownEnds := s.journal.Merged(), make([]uint64, slot.Count)
	for n := range ownEnds {
		ownEnds[n] = ends[[2]int{own, n}]
		reads.Go(func() error {
			for {
				events, err := merged.EventsAfter(ctx, own, n, ownEnds[n], page)
				if err != nil {
					return fmt.Errorf("read the end of slot %d: %w", n, err)
				}
				if len(events) == 0 {
					return nil
				}
				ownEnds[n] = events[len(events)-1].Head.Seq
			}
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	for n, end := range ownEnds {
		if end > 0 {
			ends[[2]int{own, n}] = end
		}
	}
	return ends, nil
}
