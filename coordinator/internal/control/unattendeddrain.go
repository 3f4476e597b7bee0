package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file moves a drained region's slots away, and remembers where they belong.

// upgradeWaivers let slots move between two releases, because an upgrade is the usual reason for a drain.
var upgradeWaivers = []string{"version"}

// drain returns once the watcher's region serves the slots with their accounts.
func (u Unattended) drain(ctx context.Context, action survival.Action) error {
	run := &RecoveryRun{s: u.s, req: unattendedRecovery(action), actor: u.actor, progress: u.progress}
	if err := u.endMove(ctx, action.Region); err != nil {
		return err
	}
	slots, err := u.noteHomes(ctx, action.Region)
	if err != nil || len(slots) == 0 {
		return err
	}
	move := run.req.Move
	move.From, move.To, move.Slots = action.Region, u.self, SlotList(slots)
	move.Why, move.Waive = run.req.Reason, upgradeWaivers
	var op *Operation
	if err := run.retry(ctx, decisionWait, func() (err error) {
		var preflight error
		op, err = u.s.moves.StartMove(ctx, u.actor, move, "", func(p *MovePlan) { preflight = firstFailure(p.Checks) })
		return cmp.Or(preflight, err)
	}); err != nil {
		return err
	}
	return run.drive(ctx, op)
}

// endMove aborts a move to a drained region, and completes any other. An operator's pause holds.
func (u Unattended) endMove(ctx context.Context, drained string) error {
	run, err := u.s.current(ctx)
	if err != nil || run == nil {
		return err
	}
	change := StatusChange{ID: run.Plan.ID, To: failover.Running, Why: "a drain of " + drained}
	switch {
	case run.Status.Ended():
	case run.Plan.To == drained && run.Plan.Kind != failover.Forced:
		change.To = failover.Aborting
	case run.Status == failover.Paused:
		return fail(Busy, resumeOrAbort, "%s is paused", Describe(run))
	}
	op, err := u.s.moves.ChangeStatus(ctx, u.actor, change)
	if err == nil {
		_, err = op.Drive(ctx, u.progress)
	}
	return err
}

// completeMove drives a watcher's move to its end. That may be an abort which has begun.
func (u Unattended) completeMove(ctx context.Context) error {
	run, err := u.s.current(ctx)
	if err != nil || run == nil || !isWatchersMove(run) {
		return err
	}
	if _, err := u.s.moves.operation(u.actor, run.Plan.ID).Drive(ctx, u.progress); err != nil {
		return err
	}
	return u.forgetHomes(ctx, run.Plan.To)
}

// noteHomes returns a region's slots, after it has stored where each will return. A handover hides that a slot was failed over from a third region.
func (u Unattended) noteHomes(ctx context.Context, region string) ([]int, error) {
	dep, owners, err := u.s.membership(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := u.s.within(ctx)
	defer cancel()
	seals, err := u.s.Arbiter.AllSeals(ctx)
	if err != nil {
		return nil, err
	}
	slots := allSlots.ownedBy(owners, region)
	err = u.s.Arbiter.ChangeIntentions(ctx, func(i *survival.Intentions) {
		for _, n := range slots {
			home := region
			if displaced := displacedFrom(seals[n], owners[n].Epoch.Region()); displaced != 0 {
				home = dep.Name(displaced)
			}
			i.NoteHome(n, home)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("note the slots of %s: %w", region, err)
	}
	return slots, nil
}

// forgetHomes drops the notes on the slots that a planned move has returned to a region.
// A slot that a failover has brought back keeps its note, or else it would be failed back to the region that stood in.
func (u Unattended) forgetHomes(ctx context.Context, region string) error {
	owners, err := u.s.owners(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := u.s.within(ctx)
	defer cancel()
	seals, err := u.s.Arbiter.AllSeals(ctx)
	if err != nil {
		return err
	}
	return u.s.Arbiter.ChangeIntentions(ctx, func(i *survival.Intentions) {
		if _, isDrainedAgain := i.Drains[region]; isDrainedAgain {
			return
		}
		i.ForgetHomes(region, func(n int) bool {
			isBack := owners[n].Region == region && owners[n].Status == slot.Active
			return isBack && displacedFrom(seals[n], owners[n].Epoch.Region()) == 0
		})
	})
}

// forgetMovedHomes keeps the coordinators from undoing an operator's move of slots that once returned by a failover.
func (s Moves) forgetMovedHomes(ctx context.Context, plan *failover.Plan) error {
	if isAutomatic(plan) {
		return nil
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	orders, err := s.Arbiter.Orders(ctx)
	if err != nil || len(orders.Intentions.Homes[plan.From]) == 0 {
		return err
	}
	return s.Arbiter.ChangeIntentions(ctx, func(i *survival.Intentions) {
		if _, isDrained := i.Drains[plan.From]; !isDrained {
			i.ForgetHomes(plan.From, func(n int) bool { return slices.Contains(plan.Slots, n) })
		}
	})
}
