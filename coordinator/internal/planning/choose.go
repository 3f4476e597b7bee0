package planning

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file chooses the plans of a request.
//
// A failover can lose a transaction whose branches are already held or posted in the surviving homes. Those keep their plans,
// because a branch runs once. A repeat balances only if all of its plans are the lost transaction's, or all are what the
// application returns now. That must be known before the repeat is stored: a try that refused would abort a partly posted transaction.

// conflictError means that neither is possible. It is not final, because the earlier version of the application can still plan the repeat.
type conflictError struct {
	branch txn.BranchID
	// cause is why the application has made no plan, or nil.
	cause error
}

func (e conflictError) Error() string {
	today := "the application now makes another"
	if e.cause != nil {
		today = fmt.Sprintf("the request is now invalid (%v)", e.cause)
	}
	return fmt.Sprintf("a failover has lost this transaction. Its branch %q was already run with a plan, and %s, so nothing more was posted. "+
		"If its payloads have changed, repeat the original request. Otherwise deploy a version that makes the earlier plans, and repeat this one", string(e.branch), today)
}

// plan changes the payloads of the branches. mayBeLost means that the request may repeat a transaction whose record was lost.
func (s *submission) plan(ctx context.Context, owners *slot.Map, mayBeLost bool) error {
	if mayBeLost {
		used, err := s.each(func(b branch) (json.RawMessage, error) { return s.recall(ctx, b, owners) })
		if err != nil {
			return err
		}
		if first := slices.IndexFunc(used, func(plan json.RawMessage) bool { return !isMissing(plan) }); first >= 0 {
			err := s.planRepeat(ctx, owners, used)
			if _, isInvalid := errors.AsType[invalidError](err); isInvalid { // A refusal would be untrue.
				return conflictError{branch: s.branches[first].ID, cause: err}
			}
			return err
		}
	}
	made, err := s.each(func(b branch) (json.RawMessage, error) { return s.newPlan(ctx, b, owners, s.clientTries) })
	if err != nil {
		return err
	}
	return s.attach(made)
}

// planRepeat plans a request of which some branches have run before.
func (s *submission) planRepeat(ctx context.Context, owners *slot.Map, used []json.RawMessage) error {
	// It asks for no promise, because that could be the lost transaction's, and so would not show that the application has changed.
	made, err := s.each(func(b branch) (json.RawMessage, error) { return s.newPlan(ctx, b, owners, false) })
	if i := firstChanged(used, made); err == nil && i >= 0 && declaresVersion(made[i]) {
		return conflictError{branch: s.branches[i].ID}
	}
	if hasAllPlans := !s.clientTries && !slices.ContainsFunc(used, isMissing); hasAllPlans { // The application may have changed, or be down.
		return s.attach(used)
	}
	if err != nil {
		return err
	}
	if i := firstChanged(used, made); i >= 0 {
		return conflictError{branch: s.branches[i].ID}
	}
	for i, b := range s.branches {
		if s.clientTries && isMissing(used[i]) { // Its home refuses a try that has no promise. The commit compares the plans.
			if _, err := s.newPlan(ctx, b, owners, true); err != nil {
				return err
			}
		}
	}
	return s.attach(made)
}

func isMissing(plan json.RawMessage) bool { return len(plan) == 0 }

// firstChanged returns the index of the first used plan that differs from the one made now, or -1.
func firstChanged(used, made []json.RawMessage) int {
	for i, plan := range used {
		if !isMissing(plan) && !plans.Equal(plan, made[i]) {
			return i
		}
	}
	return -1
}

// declaresVersion reports whether a changed plan stops even a repeat whose branches have all run. The participant keeps no payloads,
// so nothing else shows that a client has altered one. Services without a version may rely on such a repeat's commit.
func declaresVersion(plan json.RawMessage) bool {
	version, _ := plans.CutVersion(plan)
	return len(version) > 0
}

// each gets a plan for all branches at once.
func (s *submission) each(get func(branch) (json.RawMessage, error)) ([]json.RawMessage, error) {
	found := make([]json.RawMessage, len(s.branches))
	var all errgroup.Group
	for i, b := range s.branches {
		all.Go(func() (err error) {
			found[i], err = get(b)
			return err
		})
	}
	return found, all.Wait()
}

// recall returns the plan with which an account's home has held or posted a branch, or nil.
func (s *submission) recall(ctx context.Context, b branch, owners *slot.Map) (json.RawMessage, error) {
	home := owners[b.accountSlot].Region
	answer, err := s.ask(ctx, b.participant.Endpoints[home], plans.Request{Gid: string(s.req.Gid), Branch: string(b.ID), Recall: true})
	if err == nil && answer.Error != "" {
		err = errors.New(answer.Error)
	}
	if err != nil {
		return nil, fmt.Errorf("branch %q was not started, because %s in %s has not said whether it ran before a failover: %w", string(b.ID), b.participant.Name, home, err)
	}
	return answer.Plan, nil
}

// newPlan asks for a new plan. With promise, the account's home makes it, and remembers it for the client's try.
func (s *submission) newPlan(ctx context.Context, b branch, owners *slot.Map, promise bool) (json.RawMessage, error) {
	if b.UseResults {
		return nil, invalidError{fmt.Errorf("branch %q: use_results is not possible, because %s plans a branch before any try", string(b.ID), b.participant.Name)}
	}
	request, regions := b.request, []string{s.Region, owners[b.accountSlot].Region}
	if promise {
		request.Gid, request.Branch, regions = string(s.req.Gid), string(b.ID), regions[1:]
	}
	plan, err := s.askInTurn(ctx, b.participant, slices.Compact(regions), request)
	if err != nil {
		return nil, fmt.Errorf("branch %q has no plan from %s, so it was not started: %w", string(b.ID), b.participant.Name, err)
	}
	return plan, nil
}

func (s *submission) attach(all []json.RawMessage) error {
	parts := map[txn.BranchID][]plans.Part{}
	for i, b := range s.branches {
		var err error
		switch {
		case plans.PartNumber(all[i]) > 0:
			return fmt.Errorf("branch %q has one part of an earlier attempt's plan, so it was not started", string(b.ID))
		case !plans.HasParts(all[i]):
			var planned []byte
			if planned, err = plans.Attach(b.request.Payload, all[i]); err == nil {
				b.Payload = planned
			}
		case s.clientTries:
			err = errors.New("its plan changes several rows, so send it with Execute")
		case !s.Owners()[s.slot()].Strict:
			return fmt.Errorf("branch %q can change several rows, which requires a deployment with --survive region", string(b.ID))
		default:
			b.Payload = b.request.Payload
			parts[b.ID], err = plans.Split(all[i])
		}
		if err != nil {
			return invalidError{fmt.Errorf("branch %q: %w", string(b.ID), err)}
		}
	}
	if s.hasParts = len(parts) > 0; s.hasParts {
		whole, err := withParts(s.spec, parts)
		if err != nil {
			return invalidError{err}
		}
		s.spec = whole
	}
	return checkSize(&s.spec)
}

// checkSize repeats the checks that the request has passed without its plans.
func checkSize(spec *txn.Spec) error {
	size := 0
	for _, b := range spec.Branches {
		size += len(b.ID) + len(b.Try) + len(b.Confirm) + len(b.Cancel) + len(b.Payload) + len(b.Account)
	}
	err := txn.FitsGlobal(spec)
	if size > txn.RegisteredBytesMax {
		err = fmt.Errorf("they have %d bytes together, and the limit is %d", size, txn.RegisteredBytesMax)
	}
	if err != nil {
		return invalidError{fmt.Errorf("the branches are too large with their plans: %w", err)}
	}
	return nil
}
