package takeover

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file tracks committed effects that this region's participants lack, so that each affects only its own account.

// oweBacklog sorts the lost region's unapplied effects by the slot of their account. Adoption then need not wait for whole chains.
func (s *Service) oweBacklog(ctx context.Context, owners *slot.Map, lost int, taken []int) error {
	p := &s.posts
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range taken {
		o := &owners[n]
		if o.Seal == nil || o.Lost != 0 && o.Seal.Epoch != o.Lost {
			return fmt.Errorf("%w: slot %d has no seal", ErrBehind, n)
		}
		if p.backlogs[n] == o.Epoch {
			continue
		}
		calls, err := s.Applier.Backlog(ctx, lost, n, o.Seal.Seq)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrBehind, err)
		}
		for _, c := range calls {
			p.owed[c.AccountSlot] = append(p.owed[c.AccountSlot], &post{call: c})
		}
		p.backlogs[n] = o.Epoch
	}
	return nil
}

// unappliedIn implements place.Config.Unapplied.
func (s *Service) unappliedIn(n int) []applier.Failure {
	failures := slices.DeleteFunc(s.Applier.Failures(), func(f applier.Failure) bool { return f.Call.AccountSlot != n })
	p := &s.posts
	p.mu.Lock()
	defer p.mu.Unlock()
	h := &s.holds
	h.mu.Lock()
	defer h.mu.Unlock()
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
