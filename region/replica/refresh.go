package replica

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps the positions in memory equal to the journal's watermarks.
//
// Other processes advance the watermarks, and an operator resumes stopped slots. A restore of the journal or the promotion of an
// asynchronous standby lowers them, and no statement of this process needs to fail meanwhile.

// position is how far the journal has a chain.
type position struct {
	applied uint64
	// bounded is the epoch up to which the journal has bound the chain.
	bounded uint64
}

// precedes is false for a chain that a later forced seal has truncated.
func (p position) precedes(other position) bool {
	return p.bounded < other.bounded || p.bounded == other.bounded && p.applied < other.applied
}

func (s *Service) refresh(ctx context.Context) {
	for ctx.Err() == nil {
		err := s.Refresh(ctx)
		if s.cfg.RoundEnded != nil {
			s.cfg.RoundEnded(ctx, err)
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("the watermarks could not be read", "err", err)
		}
		delay.Wait(ctx, clock.UntilTick(time.Second))
	}
}

// Refresh reads the watermarks, as the service does every second. Ends then reports no event of another region that the journal has lost.
//
// A position enters memory only after its commit. A watermark that is read later, and is lower, therefore proves a loss.
func (s *Service) Refresh(ctx context.Context) error {
	origins := s.allOrigins()
	committed := make(map[int]*[slot.Count]position, len(origins))
	for index, o := range origins {
		committed[index] = o.committed()
	}
	marks, err := s.cfg.Journal.PollMarks(ctx)
	if slot.UnlessPartial(err) != nil {
		return err
	}
	byOrigin := map[int][]journal.Mark{}
	for _, m := range marks {
		byOrigin[m.Origin] = append(byOrigin[m.Origin], m)
	}
	for index, o := range origins {
		for n := range committed[index] {
			if slot.ErrorFor(err, n) != nil { // An unread watermark proves no loss.
				committed[index][n] = position{}
			}
		}
		if slots := o.rewind(committed[index], byOrigin[index]); slots > 0 {
			s.apply.ForgetBounds()
			s.log.Warn("the journal has lost events of another region; reading them again", "origin", o.peer.Name, "slots", slots)
		}
		o.settled(byOrigin[index])
	}
	return err
}

func (o *origin) committed() *[slot.Count]position {
	o.mu.Lock()
	defer o.mu.Unlock()
	var all [slot.Count]position
	for n := range all {
		all[n] = o.slots[n].position
	}
	return &all
}

// rewind lowers the chains whose watermarks precede what was committed before they were read, and returns their number.
// The pullers then start again from the journal, as after a restart.
func (o *origin) rewind(committed *[slot.Count]position, marks []journal.Mark) (slots int) {
	var stored [slot.Count]position
	for _, m := range marks {
		stored[m.Slot] = position{m.Head.Seq, m.Bounded}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for n := range stored {
		v := &o.slots[n]
		if !stored[n].precedes(committed[n]) || v.position != committed[n] || v.leavesFork {
			continue
		}
		v.position = stored[n]
		v.settle(time.Now())
		slots++
	}
	if slots > 0 {
		o.rewinds.Add(1)
	}
	return slots
}
