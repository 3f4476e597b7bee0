package server

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const journalCheckInterval = 3 * time.Second

// journalDamage is what the region's status reports about rows that the journal has lost.
type journalDamage struct {
	// lost are the slots whose loss no operator has accepted.
	lost []int
	// gaps are the slots that cannot replicate, with the number of the missing event.
	gaps map[int]uint64
}

// watchJournal keeps s.damage current. The dependency monitors report a store that cannot be read.
func (s *Server) watchJournal(ctx context.Context) {
	var waiting map[int]uint64
	for {
		if !delay.Wait(ctx, journalCheckInterval) {
			return
		}
		var err error
		if waiting, err = s.checkJournal(ctx, waiting); err != nil && ctx.Err() == nil {
			s.log.Debug("the journal was not checked for lost rows", "err", err)
		}
		tasks.RoundEnded(ctx, err)
	}
}

// checkJournal returns the next event to publish of each held slot that is behind. It examines those that have not moved since before.
func (s *Server) checkJournal(ctx context.Context, before map[int]uint64) (map[int]uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	loss, err := s.receipts.Find(ctx)
	if err != nil {
		return nil, err
	}
	heads, err := s.runner.LastEvents(ctx)
	if err != nil {
		return nil, err
	}
	marks, err := s.journal.PollPublished(ctx, s.regions.place.Index())
	if err != nil {
		return nil, err
	}
	var published [slot.Count]uint64
	for _, mark := range marks {
		published[mark.Slot] = mark.Head.Seq
	}
	waiting, stalled := map[int]uint64{}, map[int]uint64{}
	for n, head := range heads {
		if next := published[n] + 1; next <= head {
			if waiting[n] = next; before[n] == next {
				stalled[n] = next
			}
		}
	}
	if err := s.keepMissing(ctx, stalled); err != nil {
		return nil, err
	}
	s.damage.Store(&journalDamage{loss.Slots, stalled})
	return waiting, nil
}

// keepMissing removes the events that exist in a live record or in the journal. Events move in that order.
func (s *Server) keepMissing(ctx context.Context, events map[int]uint64) error {
	if len(events) == 0 {
		return nil
	}
	if err := s.journal.RequirePrimary(ctx); err != nil {
		return err
	}
	if err := s.runner.Ask(ctx, func(c *engine.Core, _ int64) {
		c.EachExceptWaiting(func(live engine.Reply) {
			if n := slot.Of(string(live.State.Gid)); events[n] == live.Decision.Seq || events[n] == live.Finish.Seq {
				delete(events, n)
			}
		})
	}); err != nil {
		return err
	}
	present, err := s.journal.Unread(ctx, s.regions.place.Index())
	if err != nil {
		return err
	}
	for _, n := range present {
		delete(events, n)
	}
	for n, seq := range events {
		found, err := s.journal.EventsAfter(ctx, s.regions.place.Index(), n, seq-1, 1)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			delete(events, n)
		}
	}
	return nil
}

func (s *Server) addJournalDamage(status *RegionStatus) {
	damage := s.damage.Load()
	if damage == nil {
		return
	}
	if len(damage.lost) > 0 {
		remedy := "run lockstep region recover " + s.cfg.Region
		if slices.Contains(s.regions.notCurrent(), s.cfg.Region) {
			remedy = "the rejoin restores them"
		}
		cause := health.LostRows.Errorf("%d slots have lost finished transactions; %s", len(damage.lost), remedy)
		addFailure(status, health.Observed(health.Journal, s.cfg.Region, health.JournalRows, cause))
	}
	broken := map[int]string{}
	for n, seq := range damage.gaps {
		broken[n] = fmt.Sprintf("the journal has lost event %d; see docs/databases.md", seq)
	}
	maps.Copy(broken, status.Unpublishable)
	status.Unpublishable = broken
}
