package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has an operator's failover under --survive region.
//
// The command only puts the region out. The target's coordinators then take its slots as they would after any failure,
// so the failover has the same checks, loses nothing, and needs no fence.

// takeoverWait is how long a failover that an operator has ordered may make no progress.
const takeoverWait = time.Minute

const completeRefusals = "No payment is refused, and no acknowledged commit is lost. The region rejoins automatically once it works; to keep it empty, use region drain."

// completeObstacle says why a failover would not be complete, or returns "".
func completeObstacle(req *FailoverRequest, orders *arbiter.Orders, owners *slot.Map) string {
	target := orders.Roster.Regions[req.To]
	hasOtherCurrent := false
	for name, m := range orders.Roster.Regions {
		hasOtherCurrent = hasOtherCurrent || name != req.From && m.State == survival.Current
	}
	switch {
	case req.Slots != "":
		return "it names single slots"
	case target.State == survival.Current:
		return ""
	case !target.Covered:
		return req.To + " is not current, and the arbiter no longer has what it lacks"
	case hasOtherCurrent:
		return req.To + " is not current, although another region is"
	case orders.Intentions.Drains[req.To].KeepOut:
		return req.To + " is kept out by region drain"
	case slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Status == slot.Taken && o.Region != req.To }):
		return "an earlier failover is unfinished"
	}
	return ""
}

func isProtected(roster survival.Roster, owners *slot.Map) bool {
	return roster.Phase == survival.On && survival.AllStrict(owners)
}

// isComplete reports whether the coordinators can carry a request out.
func (state *failoverState) isComplete(req *FailoverRequest) bool {
	return state.err == nil && isProtected(state.orders.Roster, state.owners) && completeObstacle(req, &state.orders, state.owners) == ""
}

// endsProtection returns FailoverPlan.EndsProtection for a plan that is not complete.
func (state *failoverState) endsProtection(req *FailoverRequest, evidence failover.Evidence) string {
	if !isProtected(state.orders.Roster, state.owners) {
		return ""
	}
	why := "it rehearses a manual failover"
	if evidence != failover.Rehearsed {
		why = completeObstacle(req, &state.orders, state.owners)
	}
	return "This ends the protection of --survive region until you have run region recover, because " + why + "."
}

// planComplete ignores the operation in progress, because the coordinators end it.
func (s Failovers) planComplete(ctx context.Context, a Actor, req *FailoverRequest, state *failoverState) (*FailoverPlan, error) {
	relaxed, isOut := *req, state.orders.Roster.IsOut(req.From)
	relaxed.MaySpend = false
	relaxed.AlthoughItAnswers = true
	state.operation = ""
	if err := state.guard(&relaxed); err != nil {
		return nil, err
	}
	if answers := state.from.Status != nil || state.from.Rejects; answers && !isOut && !req.AlthoughItAnswers {
		return nil, fail(RegionAlive, Action{Kind: ShowStatus}, "region %s answers, so nothing was changed; run region drain to empty it without a failed request, or add --although-it-answers to fail it over at once", req.From)
	}
	p := &FailoverPlan{Complete: true, Refuses: completeRefusals, owners: state.owners}
	p.selectSlots(req, state, allSlots, &failover.Loss{Evidence: failover.Epoch, Risk: slot.Risk{Policy: slot.Allow, Complete: true}, OnSwitch: req.OnSwitch})
	if wasFailedOver := isOut && state.orders.Roster.Regions[req.From].Displaced; len(p.Plan.Slots) == 0 && !wasFailedOver {
		return nil, invalid("from", "region %s has no slots", req.From)
	}
	p.Plan.Who, p.Plan.Why = s.nameOf(a), req.Why
	p.Exposure = &Exposure{Slots: len(p.Plan.Slots)}
	// The hash leaves the slots out, because the coordinators may take them first.
	p.Hash = shortHash(&failover.Plan{Kind: failover.Forced, From: req.From, To: req.To})
	s.addFindings(ctx, p)
	return p, nil
}

// startComplete returns the coordinators' operation once it has taken the slots.
func (s Failovers) startComplete(ctx context.Context, a Actor, req *FailoverRequest) (*Operation, error) {
	description := fmt.Sprintf("%s is put out, for %s to take its slots: %s", req.From, req.To, req.Why)
	if err := s.audited(ctx, a, "fail over", description, func() error { return s.putOut(ctx, a, req) }); err != nil {
		return nil, err
	}
	err := s.await(ctx, takeoverWait, func(string) {}, func(ctx context.Context) (string, error) {
		owners, err := s.Arbiter.Owners(ctx)
		if err != nil || ownedBy(owners, req.From) == 0 {
			return "", err
		}
		return fmt.Sprintf("%s is out, and no coordinator has taken its last %d slots", req.From, ownedBy(owners, req.From)), nil
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	runs, err := s.conductor(a).Runs(ctx)
	if err != nil {
		return nil, fail(Unavailable, checkArbiter, "the slots were taken, but the operation cannot be read: %w", err)
	}
	runs = slices.DeleteFunc(runs, func(r failover.Run) bool { return r.Plan.Kind != failover.Forced || r.Plan.From != req.From })
	if len(runs) == 0 {
		return nil, fail(NotFound, Action{Kind: ShowStatus}, "%s is out and has no slots, but no failover of it is recorded", req.From)
	}
	op := s.moves.operation(a, slices.MaxFunc(runs, func(a, b failover.Run) int { return cmp.Compare(a.BegunMillis, b.BegunMillis) }).Plan.ID)
	op.followed = req
	return op, nil
}

// putOut checks the target again in the reading of the roster that it replaces.
func (s Failovers) putOut(ctx context.Context, a Actor, req *FailoverRequest) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	return s.Arbiter.ChangeOrders(ctx, func(orders *arbiter.Orders) error {
		owners, err := s.Arbiter.Owners(ctx)
		if err != nil {
			return err
		}
		if !isProtected(orders.Roster, owners) || completeObstacle(req, orders, owners) != "" {
			return fail(PlanChanged, Action{}, "%s can no longer take over without a loss; nothing was written", req.To)
		}
		if !orders.Roster.IsOut(req.From) {
			orders.Roster = *orders.Roster.PutOut(req.From, s.nameOf(a)+" has failed it over", ownedBy(owners, req.From) > 0, time.Now().UnixMilli())
		}
		orders.Intentions.Heirs = withEntry(orders.Intentions.Heirs, req.From, req.To)
		return nil
	})
}

// follow waits for the end of an operation that the coordinators drive.
func (op *Operation) follow(ctx context.Context, progress func(string)) (run failover.Run, _ error) {
	if progress == nil {
		progress = func(string) {}
	}
	err := op.service.await(ctx, takeoverWait, progress, func(ctx context.Context) (_ string, err error) {
		if run, err = op.conductor.Load(ctx, op.ID); err != nil || run.Status.Ended() {
			return "", err
		}
		return "the coordinators of " + run.Plan.To + " are taking over", nil
	})
	if err != nil {
		return run, err
	}
	if run.Plan.Loss == nil {
		return run, errors.New("the operation is no failover")
	}
	if run.Plan.To != op.followed.To {
		progress(run.Plan.To + " has taken the slots instead of " + op.followed.To)
	}
	run.Plan.Loss.OnSwitch = op.followed.OnSwitch
	return run, nil
}
