package settlement

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file completes a commit whose record was lost with a region's disks. The owner has rebuilt it from the surviving
// participants, so it lacks the failed region's branches and every payload. Only a repeat of the request still has them.
//
// The repeat's branches are posted under the original gid and branch ids, so the barrier runs each once. The caller is trusted no
// further than with a new transaction: a branch that no participant has seen must pass its check in its account's home.

// replicaWait limits how long an ordinary repeat waits for each replica. A recovery posts those that it misses.
const replicaWait = 2 * time.Second

// MayBeIncomplete reports whether Complete has anything to check. A trimmed record cannot be told from an ordinary one.
func MayBeIncomplete(stored *txn.State, repeat *txn.Spec) bool {
	return stored.Phase.Commit() && len(stored.Branches) > 0 && (isRebuilt(stored) || repeat.Labels[txn.ReplayLabel] != "")
}

// isRebuilt reports whether a record with branches has only those that the surviving participants knew.
func isRebuilt(stored *txn.State) bool { return byName(stored) || stored.IsRestored() }

// Complete posts the missing branches of a committed transaction that an Execute has repeated. It does nothing for an ordinary
// record. While the failed region may still return the original, it requires the label txn.ReplayLabel, which says that the request is that original.
//
// On nil the accounts' homes have every branch. If the request has that label, so does every replica in a region that has recovered.
func (s *Settler) Complete(ctx context.Context, stored *txn.State, repeat *txn.Spec) error {
	replay := repeat.Labels[txn.ReplayLabel] != ""
	switch {
	case !MayBeIncomplete(stored, repeat):
		return nil
	case s.Table == nil || s.Owners == nil:
		return errors.New("this coordinator has not read the arbiter yet")
	case s.Owners[slot.Of(string(stored.Gid))].Lost != 0 && (!replay || !isRebuilt(stored)):
		return nil
	case stored.IsRestored() && !stored.Phase.Finished(): // The repeat is compared with postings, so those must be complete.
		return errors.New("its confirms are still in progress")
	case !isRebuilt(stored):
		postings, err := s.plan(ctx, stored, false)
		if err != nil {
			return err
		}
		return s.post(ctx, postings, posting.Overrule)
	}
	// The phase makes ConfirmUnknown run each try: nothing proves that it succeeded.
	whole := &txn.State{Gid: stored.Gid, Mode: txn.ModeTCC, Phase: txn.PhaseRunning, BegunAt: stored.BegunAt, Opt: repeat.Opt, Digest: repeat.Digest, Branches: repeat.Branches}
	for _, known := range stored.Branches {
		if !hasBranch(whole, string(known.ID)) {
			return stored.MismatchError()
		}
	}
	records, err := s.locate(ctx, whole, false)
	if err != nil {
		return err
	}
	if err := s.completeHomes(ctx, stored, whole, records); err != nil {
		return err
	}
	if manual, err := s.ConfirmUnknown(ctx, whole); err != nil || len(manual) > 0 {
		return errors.Join(append(manual, err)...)
	}
	if err := s.completeReplicas(ctx, records, replay); err != nil && replay {
		return err
	}
	return s.DeliverMessages(ctx, whole)
}

func hasBranch(s *txn.State, id string) bool {
	return slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return string(b.ID) == id })
}

// completeHomes posts one branch after the other, debits first, so that a refusal leaves no hold and credits nobody.
func (s *Settler) completeHomes(ctx context.Context, stored, whole *txn.State, all []posting.Record) error {
	homes, err := s.inspect(ctx, slices.DeleteFunc(slices.Clone(all), func(r posting.Record) bool { return !r.Home }))
	if err != nil {
		return err
	}
	for i := range homes {
		if p := &homes[i]; p.contradictsBooks() {
			return stored.MismatchError()
		} else if p.Found == cancelled {
			return fmt.Errorf("%s is cancelled, so it %w", p, ErrManual)
		}
	}
	records, evidence := split(homes)
	if err := s.runner().RequirePostedPlans(ctx, records, evidence); err != nil {
		return s.explain(ctx, err)
	}
	if slices.ContainsFunc(homes, func(p Posting) bool { return p.Found != Posted }) {
		if err := s.CheckCompletion(ctx, whole); err != nil {
			return err
		}
	}
	slices.SortStableFunc(homes, func(a, b Posting) int { return posting.Compare(&a.record, &b.record) })
	for i := range homes {
		p := &homes[i]
		if p.Found == Posted {
			continue
		}
		if p.Found == missing && !hasBranch(stored, p.Branch) {
			held := p.record // A hold runs the branch's checks, outside any epoch.
			held.Goal = posting.Held
			if err := s.runner().Send(ctx, held, posting.Repair); err != nil {
				return err
			}
		}
		// Two different repeats can pass their checks at the same time. Only one of them may post.
		if isBound, err := s.BindCompletion(ctx, stored.Gid, digestOf(homes)); err != nil {
			return fmt.Errorf("record which request completes it: %w", err)
		} else if !isBound {
			return stored.MismatchError()
		}
		if err := s.post(ctx, homes[i:i+1], posting.Repair); err != nil {
			return err
		}
	}
	return nil
}

// digestOf identifies the effects of some postings, in any order. It is stored, so its derivation must not change.
func digestOf(postings []Posting) string {
	var lines []string
	for _, p := range postings {
		line := fmt.Sprintf("%q %q", p.Branch, p.Participant)
		for _, e := range p.Effects {
			line += fmt.Sprintf(" %q %d %t", e.Account, e.Amount, e.Debit)
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
}

// completeReplicas tries every region, also after a failure.
func (s *Settler) completeReplicas(ctx context.Context, all []posting.Record, patient bool) (failures error) {
	unrecovered := s.Owners.Unrecovered()
	for i, region := range s.Regions {
		inspecting, cancel := ctx, func() {}
		if !patient || unrecovered[i+1] {
			inspecting, cancel = context.WithTimeout(ctx, replicaWait)
		}
		replicas, err := s.inspect(inspecting, slices.DeleteFunc(slices.Clone(all), func(r posting.Record) bool { return r.Home || r.Region != region }))
		cancel()
		if err == nil {
			err = s.post(ctx, replicas, posting.Overrule)
		}
		if !unrecovered[i+1] { // Otherwise the region may be down, and its recovery replays the transaction again.
			failures = errors.Join(failures, err)
		}
	}
	return failures
}

// contradictsBooks reports whether the participant has posted the branch with another account or amount than its payload names.
func (p *Posting) contradictsBooks() bool {
	if p.Found != Posted || len(p.Effects) != 1 || p.evidence.Found.Books == nil {
		return false
	}
	booked := p.evidence.Found.Books.Entries
	return len(booked) > 0 && !slices.ContainsFunc(booked, func(e protocol.Effect) bool {
		return e.Account == p.Effects[0].Account && e.Amount == p.Effects[0].Amount && e.Debit == p.Effects[0].Debit
	})
}
