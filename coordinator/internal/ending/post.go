package ending

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file sends the missing confirm or cancel.

// post posts a replicated branch in every region before it stores the new address. If a failover loses that address, the
// barrier rows then keep the wrong one from posting anything.
func (r *run) post(ctx context.Context, chosen []int) error {
	s := r.state
	addresses, isChanged := map[txn.BranchID]string{}, false
	for _, i := range chosen {
		b, address := &s.Branches[i], s.SecondURL(i)
		if s.Phase.Commit() {
			address = r.intendedConfirm(b, address)
		}
		if err := r.checkCorrection(i); err != nil {
			return err
		}
		addresses[b.ID] = cmp.Or(r.URL, address)
		isChanged = isChanged || addresses[b.ID] != s.SecondURL(i)
		if r.DryRun {
			r.note("would send the %s of branch %q to %s", s.SecondOp(i, s.Phase.Commit()), string(b.ID), addresses[b.ID])
		}
	}
	if isChanged {
		if err := r.RequireUpgraded(ctx); err != nil {
			return err
		}
	}
	if r.DryRun {
		return nil
	}
	if !s.Phase.Finished() {
		if err := r.stop(ctx); err != nil {
			return err
		}
		for _, i := range chosen {
			if b := s.Branches[i]; s.Phase.Commit() {
				if err := r.postEverywhere(ctx, r.locate(&s, b, addresses[b.ID])); err != nil {
					return fmt.Errorf("%w. The transaction stays stopped; remove the cause and repeat the command, or use --void", err)
				}
			}
		}
		if err := r.correct(ctx, addresses); err != nil {
			return err
		}
	}
	if len(r.voided()) > 0 {
		return r.refuse(txn.CodePhase, "it has a void branch; repeat the command with --void to complete its compensation")
	}
	if err := r.dropCompensation(ctx); err != nil {
		return err
	}
	return r.readBack(ctx, &r.state)
}

// checkCorrection refuses an operator's URL that cannot be the branch's. Any host may answer 200, and that would end the
// transaction with the branch neither posted nor void.
func (r *run) checkCorrection(i int) error {
	if r.URL == "" || r.state.Mode != txn.ModeTCC || r.state.Branches[i].Message {
		return nil
	}
	b := &r.state.Branches[i]
	oppositeOp, opposite := protocol.OpConfirm, b.Confirm
	if r.state.Phase.Commit() {
		oppositeOp, opposite = protocol.OpCancel, b.Cancel
	}
	// The address alone proves nothing: the two may have been swapped, or one address may serve both.
	if path, _, _ := strings.Cut(r.URL, "?"); r.URL == opposite && strings.HasSuffix(path, "/"+oppositeOp) {
		return r.refuse(txn.CodeInvalid, "--url is the %s address of branch %q, which needs its %s", oppositeOp, string(b.ID), r.state.SecondOp(i, r.state.Phase.Commit()))
	}
	known := []string{b.Try} // The hold is where the try went.
	if b.Try == "" {
		known = []string{b.Confirm, b.Cancel}
	}
	var owners []string
	for _, address := range known {
		if p := r.participantOf(address); p != nil && p.EffectivePlacement() == registry.Replicated {
			owners = append(owners, p.Name)
		}
	}
	if target := r.participantOf(r.URL); len(owners) > 0 && (target == nil || !slices.Contains(owners, target.Name)) {
		return r.refuse(txn.CodeInvalid, "branch %q belongs to the replicated participant %s, so --url must start with %s%[2]s/", string(b.ID), owners[0], registry.Scheme)
	}
	return nil
}

// postEverywhere first makes the hold at the home, because an apply alone would post a debit without checking the funds.
func (r *run) postEverywhere(ctx context.Context, records []posting.Record) error {
	if len(records) > 0 && records[0].Apply != "" {
		if err := r.Runner.Run(ctx, homeOf(records, posting.Held), posting.Repair); err != nil {
			return err
		}
	}
	return r.Runner.Run(ctx, records, posting.Repair)
}

// readBack shows that every branch of a finished transaction has reached its goal, as far as its participant can be inspected.
// It posts a branch that a replica has not received yet.
func (r *run) readBack(ctx context.Context, s *txn.State) error {
	for i, b := range s.Branches {
		if s.IsVoid(i) || b.Two.Status == txn.OpSkipped {
			continue
		}
		var err error
		switch records := r.locate(s, b, b.Confirm); {
		case records == nil:
			r.note("branch %q of %q has acknowledged its %s; its participant cannot be inspected", string(b.ID), string(s.Gid), s.SecondOp(i, s.Phase.Commit()))
		case s.Phase.Commit():
			if err = r.requirePosted(ctx, records); err == nil {
				r.note("read back: branch %q of %q is posted in %s", string(b.ID), string(s.Gid), regionsOf(records))
			}
		default:
			if err = r.Runner.Verify(ctx, homeOf(records, posting.Released)); err == nil {
				r.note("read back: branch %q of %q is cancelled", string(b.ID), string(s.Gid))
			}
		}
		if err != nil {
			return fmt.Errorf("read back %q: %w", string(s.Gid), err)
		}
	}
	return nil
}

// requirePosted also compares each posting with its payload, because a wrong address may have posted another branch's effect.
func (r *run) requirePosted(ctx context.Context, records []posting.Record) error {
	if err := r.Runner.Run(ctx, records, posting.Repair); err != nil {
		return err
	}
	if err := r.Runner.Describe(ctx, records); err != nil {
		return err
	}
	evidence, err := r.Runner.Inspect(ctx, records)
	if err != nil {
		return err
	}
	for i := range records {
		record, books := &records[i], evidence[i].Found.Books
		if len(record.Effects) != 1 || books == nil || len(books.Entries) == 0 {
			continue
		}
		want := record.Effects[0]
		if !slices.ContainsFunc(books.Entries, func(e protocol.Effect) bool {
			return e.Account == want.Account && e.Amount == want.Amount && e.Debit == want.Debit
		}) {
			return fmt.Errorf("%s: it is posted, but %s; run lockstep drift run", record, books.Entries[0])
		}
	}
	return nil
}
