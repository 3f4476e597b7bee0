package takeover

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// decisionsEvery is how often global decisions are looked through that may be removed.
const decisionsEvery = 5 * time.Second

// ForgetDecisions removes global decisions from the arbiter once their transactions have ended and every region's journal
// has the finish: until then somebody may have to read them. It also removes orphaned open records.
func (s *Service) ForgetDecisions(ctx context.Context) {
	tick := time.NewTicker(decisionsEvery)
	defer tick.Stop()
	var cursors [slot.Count]string
	orphans := &orphanSweep{runner: s.Runner, arbiter: s.Arbiter, log: s.Log}
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		err := errors.Join(orphans.round(ctx, time.Now()), s.forgetRound(ctx, &cursors))
		tasks.RoundEnded(ctx, err)
		if err != nil && ctx.Err() == nil {
			s.Log.Warn("global decisions were not removed; it is tried again", "err", err)
		}
		s.stalls.endRound(time.Now())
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
		if peer == own || peer == origin || roster.Regions[region].Trimmed {
			continue
		}
		have := s.Replica.Has(peer, origin, n)
		if origin == own {
			have = max(have, acks[peer][n])
		}
		s.stalls.note(lag{region, chain{origin, n}}, have, seq, time.Now())
		if have < seq {
			return false
		}
	}
	return true
}

// decisionsPage is the most that one arbiter transaction removes.
const decisionsPage = 100

// forgetRound removes the held slots' obsolete decisions, page by page from their cursors. A slot stops at a page with nothing
// to remove, so a backlog that must stay costs one page per round.
func (s *Service) forgetRound(ctx context.Context, cursors *[slot.Count]string) error {
	roster, _, err := s.roster(ctx)
	if err != nil || !s.mayRemove(roster) {
		return err
	}
	holds := s.Runner.LocalSlots()
	if roster.Phase == survival.On && holds(0) {
		if err := s.Place.DropDefinitions(ctx); err != nil {
			return err
		}
	}
	var slots []int
	for n := range slot.Count {
		if holds(n) {
			slots = append(slots, n)
		}
	}
	counts, err := s.Arbiter.CountDecisions(ctx, slots)
	if err != nil {
		return err
	}
	for _, n := range slots {
		if counts[n] <= decisionsPage {
			cursors[n] = ""
		}
	}
	for slots = slices.DeleteFunc(slots, func(n int) bool { return counts[n] == 0 }); len(slots) > 0; {
		obsolete, err := s.nextObsolete(ctx, slots, cursors)
		if err != nil {
			return err
		}
		var removals errgroup.Group
		removals.SetLimit(readsAtOnce)
		for n, gids := range obsolete {
			removals.Go(func() error { return s.Runner.ForgetDecisions(ctx, n, gids) })
		}
		if err := removals.Wait(); err != nil {
			return err
		}
		slots = slices.DeleteFunc(slots, func(n int) bool { return len(obsolete[n]) == 0 || cursors[n] == "" })
	}
	return nil
}

func (s *Service) mayRemove(roster survival.Roster) bool {
	dep := s.Place.Deployment()
	return roster.MayRemove(s.Region, dep.Members())
}

// roster is empty in a deployment without --survive region.
func (s *Service) roster(ctx context.Context) (survival.Roster, arbiter.In, error) {
	if owners := s.Place.Owners(); owners != nil && survival.AnyStrict(owners) {
		return s.Arbiter.Roster(ctx)
	}
	return survival.Roster{}, arbiter.In{}, nil
}

// nextObsolete reads a page of each slot, and returns the decisions that may now be removed.
func (s *Service) nextObsolete(ctx context.Context, slots []int, cursors *[slot.Count]string) (map[int][]txn.Gid, error) {
	pages := make([][]string, len(slots))
	var reads errgroup.Group
	reads.SetLimit(readsAtOnce)
	for i, n := range slots {
		reads.Go(func() (err error) {
			pages[i], err = s.Arbiter.DecisionsAfter(ctx, n, cursors[n], decisionsPage)
			if cursors[n] = ""; len(pages[i]) == decisionsPage {
				cursors[n] = pages[i][decisionsPage-1]
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	finishes, finishesErr := s.Journal.Finishes(ctx, slices.Concat(pages...))
	acks, acksErr := s.Journal.Acknowledged(ctx, s.Place.Index())
	// The roster is read after the finishes. A region that joins later must therefore reach heads that include them.
	roster, row, err := s.roster(ctx)
	if err := errors.Join(slot.UnlessPartial(finishesErr), slot.UnlessPartial(acksErr), err); err != nil || !s.mayRemove(roster) {
		return nil, err
	}
	obsolete, marks := map[int][]txn.Gid{}, arbiter.TrimMarks{}
	for gid, finish := range finishes {
		if n, origin := slot.Of(gid), slot.Epoch(finish.Epoch).Region(); s.everywhere(n, origin, finish.Seq, acks, roster) {
			obsolete[n] = append(obsolete[n], txn.Gid(gid))
			marks.Raise(origin, n, finish.Seq)
		}
	}
	if roster.Phase != survival.On || len(marks) == 0 {
		return obsolete, nil
	}
	return obsolete, s.Arbiter.RaiseTrimMarks(ctx, marks, row)
}

// neededDecisions reads the decisions that recovery of slot n needs, given their count and the gids of the slot's open records.
// Of a large backlog it skips those whose transactions have finished.
func (s *Service) neededDecisions(ctx context.Context, n, count int, open []string) (map[string][]byte, error) {
	const scanPage = 5000
	arb := s.Arbiter
	switch {
	case count == 0, mutant.On(mutant.TakeoverIgnoresDecisions):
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
