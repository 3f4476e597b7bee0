package takeover

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// decisionsEvery is how often global decisions are looked through that may be removed.
const decisionsEvery = 5 * time.Second

// ForgetDecisions removes global decisions from the arbiter once their transactions have ended and every region's journal
// has the finish: until then somebody may have to read them.
func (s *Service) ForgetDecisions(ctx context.Context) {
	tick := time.NewTicker(decisionsEvery)
	defer tick.Stop()
	var cursors [slot.Count]string
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		holds := s.Runner.LocalSlots()
		var held []int
		for n := range slot.Count {
			if holds(n) {
				held = append(held, n)
			}
		}
		counts, err := s.Arbiter.CountDecisions(ctx, held)
		if err != nil {
			if ctx.Err() == nil {
				s.Log.Warn("the arbiter's decisions could not be read; they are removed later", "err", err)
			}
			continue
		}
		if *counts == [slot.Count]int{} {
			continue
		}
		acks, err := s.Journal.Acknowledged(ctx, s.Place.Index())
		if err != nil {
			s.Log.Warn("what the peers have could not be read; decisions are removed later", "err", err)
			continue
		}
		var group errgroup.Group
		group.SetLimit(8)
		for _, n := range held {
			if counts[n] <= decisionsPage {
				cursors[n] = ""
			}
			if counts[n] > 0 {
				group.Go(func() error { return s.forgetSlot(ctx, n, &cursors[n], acks) })
			}
		}
		if err := group.Wait(); err != nil && ctx.Err() == nil {
			s.Log.Warn("global decisions were not removed; it is tried again", "err", err)
		}
		tick.Reset(decisionsEvery) // Pause after a long round too.
	}
}

// everywhere says that every region's journal has the event of a chain, which is in this one: its origin may be the region
// that had the slot before.
func (s *Service) everywhere(n, origin int, seq uint64, acks map[int]map[int]uint64, roster survival.Roster) bool {
	own := s.Place.Index()
	dep := s.Place.Deployment()
	for _, region := range dep.Members() {
		peer := dep.Index(region)
		if peer == own || peer == origin || roster.IsOut(region) {
			continue
		}
		have := s.Replica.Has(peer, origin, n)
		if origin == own {
			have = max(have, acks[peer][n])
		}
		if have < seq {
			return false
		}
	}
	return true
}

// isOverBudget reports whether decisions are removed although a region that is out lacks them.
func (s *Service) isOverBudget() bool {
	return s.ArbiterBudget > 0 && s.Place.Usage().UsedBytes > s.ArbiterBudget
}

// decisionsPage is the most that one arbiter transaction removes.
const decisionsPage = 100

// forgetSlot removes a slot's obsolete decisions, page by page from cursor. It stops at a page with nothing to remove,
// so a backlog that must stay costs one page per round.
func (s *Service) forgetSlot(ctx context.Context, n int, cursor *string, acks map[int]map[int]uint64) error {
	for {
		gids, err := s.Arbiter.DecisionsAfter(ctx, n, *cursor, decisionsPage)
		if err != nil {
			return err
		}
		if *cursor = ""; len(gids) == decisionsPage {
			*cursor = gids[len(gids)-1]
		}
		finishes, err := s.Journal.Finishes(ctx, gids)
		if err != nil {
			return err
		}
		// The roster is read after the finishes. A region that joins later must therefore reach heads that include them.
		var roster survival.Roster
		if s.isOverBudget() {
			if roster, _, err = s.Arbiter.Roster(ctx); err != nil {
				return err
			}
		}
		var done []txn.Gid
		for gid, finish := range finishes {
			if s.everywhere(n, slot.Epoch(finish.Epoch).Region(), finish.Seq, acks, roster) {
				done = append(done, txn.Gid(gid))
			}
		}
		if len(done) == 0 {
			return nil
		}
		if err := s.Runner.ForgetDecisions(ctx, n, done); err != nil || *cursor == "" {
			return err
		}
	}
}

// neededDecisions reads the decisions that recovery of slot n needs, given their count and the gids of the slot's open records.
// Of a large backlog it skips those whose transactions have finished.
func (s *Service) neededDecisions(ctx context.Context, n, count int, open []string) (map[string][]byte, error) {
	const scanPage = 5000
	arb := s.Arbiter
	switch {
	case count == 0:
		return nil, nil
	case count <= decisionsPage:
		return arb.DecisionsOf(ctx, n)
	}
	needed := slices.Clone(open)
	for after := ""; ; {
		gids, err := arb.DecisionsAfter(ctx, n, after, scanPage)
		if err != nil {
			return nil, err
		}
		finishes, err := s.Journal.Finishes(ctx, gids)
		if err != nil {
			return nil, err
		}
		for _, gid := range gids {
			if _, finished := finishes[gid]; !finished {
				needed = append(needed, gid)
			}
			after = gid
		}
		if len(gids) < scanPage {
			return arb.DecisionsFor(ctx, n, needed)
		}
	}
}
