package settlement

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
)

// PostReplicated is Lockstep's part of a settlement by hand. It posts the replicated branches in every region, if the owner has
// committed the transaction or one of them is posted anywhere.
//
// An operator cannot post these, and nobody can reverse a confirm, so nothing else makes the replicas equal.
// The failed region stops offering its record once the settlement is noted.
func (s *Settler) PostReplicated(ctx context.Context, gid txn.Gid, lost *record.Tx) (Result, error) {
	result := Result{Gid: string(gid)}
	owner, err := s.ownerState(ctx, gid, lost, true)
	if err != nil {
		return result, err
	}
	state, err := s.completeRecord(ctx, &owner, lost)
	if errors.Is(err, ErrManual) { // No record has the payloads. Drift scans list the replicas that differ.
		return result, nil
	} else if err != nil {
		return result, err
	}
	if result.Postings, err = s.plan(ctx, state, false); err != nil {
		return result, err
	}
	if !owner.Phase.Commit() && !slices.ContainsFunc(result.Postings, func(p Posting) bool { return p.provesCommit() }) {
		return result, nil
	}
	if err := s.post(ctx, result.Postings, posting.Overrule); posting.ReasonOf(err) != posting.OtherPlan {
		return result, err
	}
	return result, nil // No record has the right plans, so the operator posts the rest with a new transaction.
}
