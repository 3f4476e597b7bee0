package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// This file chooses a branch's plan. A plan that has been used or promised takes precedence over a new one.

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", barrier.ErrInvalid, fmt.Errorf(format, args...))
}

func decodePayload(text []byte) (map[string]any, error) {
	object, err := decodeObject(text)
	if err != nil {
		return nil, invalid("payload: %w", err)
	}
	for name := range object {
		if strings.EqualFold(name, plans.Field) { // The decoder of a payload ignores case, so this field would replace the plan.
			return nil, invalid("the payload's field %s is reserved", plans.Field)
		}
	}
	return object, nil
}

// plan is the branch.Planner.
func (s *Sidecar) plan(ctx context.Context, request branch.PlanRequest) (json.RawMessage, error) {
	if _, isListed := s.config.Branches[request.Name]; !isListed && !slices.Contains(s.config.servedBranches(), request.Name) {
		return nil, invalid("the file lists no branch %.80q", request.Name)
	}
	object, err := decodePayload(request.Payload)
	if err != nil {
		return nil, err
	}
	account, isText := object[s.config.AccountField].(string)
	if !isText {
		return nil, invalid("payload: the field %s must be a string with the account's id", s.config.AccountField)
	}
	if l := s.layout(); request.Name != idsBranch {
		err = l.key.check(account)
	} else if !l.isIDAccount(account) {
		err = invalid("only the account %s reserves ids", idAccount)
	}
	if err != nil {
		return nil, err
	}
	if request.Key.Gid == "" {
		return s.newPlan(ctx, request, account, object)
	}
	if request.Op != "" { // A registration must not get the plan of an earlier try, which may have had another payload.
		if used, err := s.usedPlan(ctx, request, account); used != nil || err != nil {
			return used, err
		}
	}
	if request.Op == barrier.OpCancel { // A cancel undoes its entry's plan, and without an entry it has nothing to undo.
		return json.Marshal(plan{Account: account})
	}
	return s.promisedPlan(ctx, request, account, object)
}

// usedPlan returns the plan that a branch's try has used, or nil.
func (s *Sidecar) usedPlan(ctx context.Context, request branch.PlanRequest, account string) (json.RawMessage, error) {
	stored, err := s.accounts.Payload(ctx, request.Key)
	if stored == nil || err != nil {
		return nil, err
	}
	var used payload
	if err := json.Unmarshal(stored, &used); err != nil {
		return nil, fmt.Errorf("decode the plan of branch %s of %s: %w", request.Key.Branch, request.Key.Gid, err)
	}
	if used.Plan.Account != account {
		return nil, nil
	}
	return json.Marshal(used.Plan)
}

// promisedPlan gives a registration and its client's try the same plan, so that the try reserves what the confirm takes.
func (s *Sidecar) promisedPlan(ctx context.Context, request branch.PlanRequest, account string, object map[string]any) (json.RawMessage, error) {
	wanted, err := promiseOf(request, object)
	if err != nil {
		return nil, invalid("payload: %w", err)
	}
	promised, isRegistered, err := s.promises.find(ctx, wanted)
	isRegistration := request.Op == ""
	switch {
	case promised != nil || err != nil:
		return promised, err
	case isRegistered && !isRegistration:
		return nil, invalid("branch %s of %s was registered with another payload or address", wanted.Branch, wanted.Gid)
	case request.FromClient:
		if err := s.requireRegistered(ctx, request.Key, account); err != nil {
			return nil, err
		}
	}
	made, err := s.newPlan(ctx, request, account, object)
	if err != nil || !isRegistration {
		return made, err
	}
	var stored plan
	if err := json.Unmarshal(made, &stored); err != nil {
		return nil, err
	}
	if stored.Refuse != "" { // If a try that was planned anew succeeded, its confirm would have nothing to post.
		return nil, invalid("its try would be refused: %s", stored.Refuse)
	}
	return s.promises.keep(ctx, wanted, made)
}

func (s *Sidecar) newPlan(ctx context.Context, request branch.PlanRequest, account string, object map[string]any) (_ json.RawMessage, err error) {
	switch {
	case slices.Contains(s.config.RetiredBranches, request.Name):
		return nil, invalid("branch %s is retired", request.Name)
	case slices.Contains(builtinBranches, request.Name):
		p, err := s.builtinPlan(ctx, request.Name, account, object)
		if err != nil {
			return nil, err
		}
		return json.Marshal(p)
	}
	began := time.Now()
	defer func() { s.metrics.notePlan(request.Name, time.Since(began), err) }()
	if err := s.config.Branches[request.Name].checkPayload(object, s.config.AccountField); err != nil {
		return nil, invalid("payload: %w", err)
	}
	var p plan
	written, err := s.write(ctx, request, object)
	if errors.Is(err, branch.ErrUnavailable) || errors.Is(err, barrier.ErrInvalid) {
		return nil, err
	}
	if err == nil {
		p, err = s.config.planOf(written)
	}
	if err == nil {
		p, err = s.config.complete(p, account)
	}
	if err != nil {
		return nil, invalid("the plan of branch %s: %w", request.Name, err)
	}
	return p.stamped(s.config.Version)
}

// write returns a plan as the file or the application has written it.
func (s *Sidecar) write(ctx context.Context, request branch.PlanRequest, object map[string]any) (map[string]any, error) {
	if t := s.config.Branches[request.Name]; !t.isEmpty() {
		return t.evaluate(object)
	}
	body, err := s.application.ask(ctx, request.Name, request.Payload)
	if err != nil {
		return nil, err
	}
	return decodeExact(body)
}
