package replicated

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// This file keeps a branch at one plan in every region; see package region/plans.

// UsedPlan lets package branch tell a coordinator the plan of a branch whose transaction may have been lost.
func (s *store) UsedPlan(ctx context.Context, k barrier.BranchKey) (json.RawMessage, error) {
	if err := s.barrier.CheckStore(ctx); err != nil { // An empty or outdated database would answer that the branch has never run.
		return nil, err
	}
	found, err := s.entries(ctx, barrier.Reading(s.barrier.DB()), []barrier.BranchKey{k})
	switch e := found[k]; {
	case err != nil:
		return nil, fmt.Errorf("read the entry of branch %s of %s: %w", k.Branch, k.Gid, err)
	case e.damaged:
		return nil, fmt.Errorf("the entry of branch %s of %s %w", k.Branch, k.Gid, errDamaged)
	case e.State != pending && e.State != posted:
		return nil, nil
	case e.folded:
		return nil, fmt.Errorf("branch %s of %s was posted, and its plan has been compacted", k.Branch, k.Gid)
	default:
		return plans.Of([]byte(e.Payload))
	}
}

// CheckPostedPlan lets package branch check a call that the barrier has answered as a repeat.
func (s *store) CheckPostedPlan(ctx context.Context, name string, k barrier.BranchKey, payload []byte) (err error) {
	h, err := s.handler(name)
	if err != nil {
		return err
	}
	var want entry
	if _, want.Payload, err = h.parse(payload); err != nil {
		return err
	}
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return fmt.Errorf("begin to read branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	stored, err := s.entry(ctx, tx, k, "")
	if err != nil || !isPostedWithAnotherPlan(stored, want) {
		return err
	}
	if home, err := s.isHome(ctx, tx, stored.Account); err != nil || !home {
		return err
	}
	return planConflict(stored)
}

// requirePostedPlan is CheckPostedPlan for a call that has passed the barrier. A replica follows its home; see replacePosted.
func (a *account) requirePostedPlan(ctx context.Context, call *barrier.Call, stored, want entry) error {
	if !isPostedWithAnotherPlan(stored, want) {
		return nil
	}
	if home, _, err := a.isHome(ctx, call); err != nil || !home {
		return err
	}
	return planConflict(stored)
}

func isPostedWithAnotherPlan(stored, want entry) bool {
	if stored.State != posted || stored.damaged || stored.Payload == want.Payload {
		return false
	}
	was, wasErr := plans.Of([]byte(stored.Payload))
	is, isErr := plans.Of([]byte(want.Payload))
	return wasErr != nil || isErr != nil || was != nil && is != nil && !bytes.Equal(was, is)
}

func planConflict(stored entry) error {
	return fmt.Errorf("%w: %w: branch %s of %s was posted before a failover lost its transaction, and this repeat would not balance",
		barrier.ErrInvalid, plans.ErrConflict, stored.Branch, stored.Gid)
}

// replaceHold posts the plan in the coordinator's record instead of the hold's, because every other region posts that one.
// They differ if a client's own try was planned apart from its registration, or if a failed region returns another record.
//
// Unless the hold already reserves the same, the home first checks the record as a try would.
// If the account cannot bear it, the call fails and is repeated.
func (a *account) replaceHold(ctx context.Context, call *barrier.Call, hold, recorded entry) error {
	_, isReserved, err := a.reservesSame(hold, recorded)
	if err != nil {
		return err
	}
	riskUsed := a.RiskUsed
	if err := a.transition(hold, pending, voided); err != nil {
		return err
	}
	if isReserved { // The debit still counts against the at-risk cap.
		a.RiskUsed = riskUsed
		recorded.RiskEpoch = hold.RiskEpoch
	}
	mustCheck := !isReserved
	if mustCheck && call.Apply { // After a failover, a home gets its confirms as applies.
		if mustCheck, _, err = a.isHome(ctx, call); err != nil {
			return err
		}
	}
	if mustCheck {
		if err := a.checkReplacement(call, &recorded); err != nil {
			// The cause is only quoted, because a confirm must not be answered as refused.
			return fmt.Errorf("%w: the confirm has another plan than its try, and the account cannot take it: %s", barrier.ErrInvalid, err.Error())
		}
	}
	if err := a.transition(recorded, absent, posted); err != nil {
		return err
	}
	slog.Warn("a branch was tried with another plan than its transaction has; the transaction's is posted", "gid", hold.Gid, "branch", hold.Branch, "account", a.id)
	recorded.State = pending // Its row exists.
	recorded.hold = hold.hold
	a.putEntry(recorded, posted)
	return nil
}

// reservesSame reports whether the hold reserves everything for the recorded payload. That is so if the account would be as it is now
// had that payload been tried instead, or if the branch's Covers says so. A try and its confirm must get the same answer here:
// the confirm would otherwise be checked again, and a branch that has committed since could make it fail for ever.
// released is its state without the hold, unless the effects differ or the payload has a plan.
func (a *account) reservesSame(hold, recorded entry) (released string, isSame bool, _ error) {
	if !hold.isFor(recorded) || plans.Has([]byte(recorded.Payload)) {
		return "", false, nil
	}
	h, err := a.store.handler(hold.Handler)
	if err != nil {
		return "", false, err
	}
	if released, err = h.run(a.values, a.Current, hold.Payload, barrier.OpCancel); err != nil {
		return "", false, err
	}
	retried, err := h.run(a.values, released, recorded.Payload, barrier.OpTry)
	if err != nil || retried == a.Current {
		return released, err == nil, err
	}
	isSame, err = h.covers(hold.Payload, recorded.Payload)
	return released, isSame, err
}

func (a *account) checkReplacement(call *barrier.Call, recorded *entry) error {
	h, err := a.store.handler(recorded.Handler)
	if err != nil {
		return err
	}
	if err := a.checkPolicy(call.Policy(), recorded); err != nil {
		return err
	}
	return h.check(a.Current, recorded.Payload)
}
