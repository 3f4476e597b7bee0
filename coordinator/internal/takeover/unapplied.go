package takeover

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file tracks committed effects that this region's participants lack, so that each affects only its own account.

type chain struct{ origin, slot int }

// backlog says up to which event a chain's effects are applied or in posts.owed.
type backlog struct {
	epoch slot.Epoch
	read  uint64
}

// readAt returns 0 if the slot's epoch has changed, because a cut may have reused the numbers.
func (b backlog) readAt(epoch slot.Epoch) uint64 {
	if b.epoch != epoch {
		return 0
	}
	return b.read
}

// notReceived means that oweBacklog has read all that the journal has, and that a chain goes further.
type notReceived struct{ error }

// oweBacklog sorts the unapplied effects of some chains by the slot of their account. Adoption then need not wait for whole chains.
// It continues where the last call stopped. source names the ends in errors. The caller holds posts.mu.
func (s *Service) oweBacklog(ctx context.Context, owners *slot.Map, ends map[chain]uint64, source string) error {
	p := &s.posts
	var spans []journal.Span
	for at, end := range ends {
		o := &owners[at.slot]
		if o.Seal != nil && o.Seal.Forced && o.Seal.Epoch.Region() == at.origin {
			end = min(end, o.Seal.Seq) // The origin may have failed since it reported this end.
		}
		read := max(p.backlogs[at].readAt(o.Epoch), s.Applier.Have(at.origin, at.slot))
		p.backlogs[at] = backlog{o.Epoch, read}
		if read < end {
			spans = append(spans, journal.Span{Origin: at.origin, Slot: at.slot, After: read, Last: end})
		}
	}
	err := s.Journal.EachFinished(ctx, spans, func(read journal.Span, finished []*record.Tx) error {
		var owed []*post
		for _, tx := range finished {
			calls, err := s.Applier.Owed(tx, read.Slot)
			if err != nil {
				return err
			}
			seq := tx.Finish.Seq
			for _, c := range calls {
				owed = append(owed, &post{call: c, applied: func() bool { return s.Applier.Have(read.Origin, read.Slot) >= seq }})
			}
		}
		for _, one := range owed {
			p.owed[one.call.AccountSlot] = append(p.owed[one.call.AccountSlot], one)
		}
		p.backlogs[chain{read.Origin, read.Slot}] = backlog{owners[read.Slot].Epoch, read.Last}
		return nil
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBehind, err)
	}
	for _, span := range spans {
		if read := p.backlogs[chain{span.Origin, span.Slot}].read; read < span.Last {
			return fmt.Errorf("%w: %w", ErrBehind, notReceived{fmt.Errorf("slot %d has events up to %d, and %s %d", span.Slot, read, source, span.Last)})
		}
	}
	return nil
}

// unappliedIn implements place.Config.Unapplied.
func (s *Service) unappliedIn(n int) []applier.Failure {
	h := &s.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	p := &s.posts
	p.mu.Lock()
	defer p.mu.Unlock()
	// The applier lists a failure until its own next attempt. Each would cost a request to block an account that is complete.
	failures := slices.DeleteFunc(s.Applier.Failures(), func(f applier.Failure) bool {
		return f.Call.AccountSlot != n || p.accepted[branchKey{f.Call.Gid, f.Call.Branch}]
	})
	for _, owed := range slices.Concat(p.owed[n], h.owed[n]) {
		if !owed.done {
			failures = append(failures, applier.Failure{Call: owed.call, Cause: owed.said})
		}
	}
	return failures
}

const maxIncompleteListed = 200

// IncompleteAccounts lists the accounts whose replication keeps failing, each once.
func (s *Service) IncompleteAccounts() []place.AccountProblem {
	problems := s.Place.Undelivered()
	for _, f := range s.Applier.Failures() {
		if part, _ := s.Place.Registry().Table().Split(f.Call.URL); part != nil && f.Persistent {
			problems = append(problems, place.AccountProblem{Region: s.Region, Participant: part.Name, Account: f.Account, Slot: f.Call.AccountSlot,
				Cause: fmt.Sprintf("branch %s of %s is committed but not applied: %s", f.Call.Branch, f.Call.Gid, f.Cause)})
		}
	}
	order := func(a, b place.AccountProblem) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Participant, b.Participant), cmp.Compare(a.Region, b.Region))
	}
	slices.SortStableFunc(problems, order)
	problems = slices.CompactFunc(problems, func(a, b place.AccountProblem) bool { return order(a, b) == 0 })
	return problems[:min(len(problems), maxIncompleteListed)]
}
