package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// unattendedReason starts the reason of each automatic operation.
const unattendedReason = "--survive region"

// Unattended carries out the actions of package survival with the operator's failover and recovery.
type Unattended struct {
	s     Recovery
	self  string
	actor Actor
	log   *slog.Logger
	// without returns the recovery that does not ask some regions. rejoining may be "".
	without func(regions []string, rejoining string) Recovery
	hooks   Hooks
	// Tell, unless nil, receives each line of an action's progress.
	Tell func(line string)
}

// Hooks are the parts of automatic steps that only the coordinator itself can do.
type Hooks struct {
	// Prepare fails unless its region may be promoted or take slots.
	Prepare func(context.Context, survival.Kind, *slot.Map) error
	// CheckpointedIn is participantstore.Witness.CheckpointedIn.
	CheckpointedIn func(ctx context.Context, region string, work func() error) error
	// SetAside is participantstore.Witness.SetAside.
	SetAside func(ctx context.Context, databases []string, roster survival.Roster, row arbiter.In) error
}

// Unattended returns that task for a coordinator of the service's region.
func (s *Service) Unattended(member string, hooks Hooks, log *slog.Logger) Unattended {
	without := func(regions []string, rejoining string) Recovery {
		view := s.without(regions)
		view.rejoining = rejoining
		view.passesBlocked, view.pollEvery = true, rejoinPoll
		return view.Recovery()
	}
	actor := Actor{Name: "coordinator " + member, Role: auth.RoleAdmin, isWatcher: true}
	return Unattended{s: s.Recovery(), self: s.Region, actor: actor, log: log, without: without, hooks: hooks}
}

func (u Unattended) progress(line string) {
	u.log.Info("progress of an automatic step", "text", line)
	if u.Tell != nil {
		u.Tell(line)
	}
}

// RunningMove describes the operation in progress to a watcher.
type RunningMove struct {
	// Regions is survival.View.Moving.
	Regions []string
	// Batch changes with each batch of a move that a watcher has started. It is "" for any other operation, and during a pause.
	Batch string
}

// Moving returns the zero value if no operation is in progress.
func (u Unattended) Moving(ctx context.Context) (RunningMove, error) {
	run, err := u.s.current(ctx)
	if err != nil || run == nil {
		return RunningMove{}, err
	}
	move := RunningMove{Regions: []string{run.Plan.From, run.Plan.To}}
	if isWatchersMove(run) {
		move.Batch = fmt.Sprint(run.Plan.ID, "/", run.Next)
	}
	return move, nil
}

func isWatchersMove(run *failover.Run) bool {
	return isAutomatic(&run.Plan) && run.Plan.Kind != failover.Forced && run.Status != failover.Paused
}

// Perform does an action's work, and then writes its roster. owners and roster are those from which it was decided.
func (u Unattended) Perform(ctx context.Context, action survival.Action, owners *slot.Map, roster arbiter.In) (err error) {
	err = u.work(ctx, action, owners, roster)
	if covered, ok := errors.AsType[*coveredError](err); ok {
		return u.repeatUncovered(ctx, action, owners, roster, covered.change)
	}
	if err != nil || action.Then == nil {
		return err
	}
	if roster.Value, err = json.Marshal(action.Then); err != nil {
		return err
	}
	ctx, cancel := u.s.within(ctx)
	defer cancel()
	if action.Region == "" || action.Kind == survival.Promote { // A change of the phase and a promotion rest on the owners.
		err = u.s.Arbiter.PutWhile(ctx, roster.Table, roster.Row, func(now *slot.Map) bool { return survival.EpochSum(now) == survival.EpochSum(owners) })
	} else {
		_, err = u.s.Arbiter.Put(ctx, roster.Table, roster.Row)
	}
	if err != nil {
		return err
	}
	if action.Kind == survival.Promote && action.Region != u.self { // That step has only put a failed region out.
		action.Kind = survival.Record
	}
	// The next action may interrupt this one as soon as the roster is written.
	return u.s.Audit(context.WithoutCancel(ctx), u.actor, "survive region", fmt.Sprintf("%s %s: %s", action.Kind, cmp.Or(action.Region, "the deployment"), action.Why), "")
}

func (u Unattended) work(ctx context.Context, action survival.Action, owners *slot.Map, roster arbiter.In) error {
	switch action.Kind {
	case survival.Enter:
		return u.checkRequirements(ctx)
	case survival.Raise, survival.Relax:
		return u.setStrict(ctx, owners, roster, action.Kind == survival.Raise)
	case survival.Protect:
		if err := u.s.Arbiter.ResetTrimMarks(ctx); err != nil {
			return err
		}
		return u.catchUpAll(ctx)
	case survival.Promote:
		return u.hooks.CheckpointedIn(ctx, u.self, func() error { return u.hooks.Prepare(ctx, action.Kind, owners) })
	case survival.Admit:
		return u.hooks.CheckpointedIn(ctx, action.Region, func() error { return u.rejoin(ctx, action) })
	case survival.SetAside:
		return u.setAside(ctx, action, roster)
	case survival.TakeOver:
		return u.takeOver(ctx, action.Region, owners)
	case survival.Recover, survival.FailBack, survival.Drain, survival.CompleteMove:
		return u.rejoin(ctx, action)
	}
	return nil
}

// catchUpAll gives every region the others' definitions. No journal has those, so a checkpoint of each region must follow.
// Otherwise a snapshot from just before the protection could serve without a freeze.
func (u Unattended) catchUpAll(ctx context.Context) error {
	regions := u.s.File.Names()
	work := func() error { return u.catchUp(ctx, regions...) }
	for _, region := range regions {
		inner := work
		work = func() error { return u.hooks.CheckpointedIn(ctx, region, inner) }
	}
	return work()
}

func (u Unattended) setAside(ctx context.Context, action survival.Action, row arbiter.In) error {
	ctx, cancel := u.s.within(ctx)
	defer cancel()
	roster, _, err := u.s.Arbiter.Roster(ctx) // If it is no longer that of row, the write fails.
	if err != nil {
		return err
	}
	if err := u.hooks.SetAside(ctx, strings.Split(action.Databases, ","), roster, row); err != nil {
		return err
	}
	return u.s.Audit(context.WithoutCancel(ctx), u.actor, "survive region", fmt.Sprintf("%s %s: %s", action.Kind, action.Region, action.Why), "")
}

func (u Unattended) checkRequirements(ctx context.Context) error {
	ctx, cancel := u.s.within(ctx)
	defer cancel()
	voters, err := u.s.Arbiter.Voters(ctx)
	if err != nil {
		return err
	}
	if len(voters) < 3 {
		return fmt.Errorf("the arbiter has %d voting members; it needs three, in three sites", len(voters))
	}
	return u.requireNoPolicy(ctx)
}

var errPolicyNeedsPerson = errors.New("the failover policy requires an approval or a multi-factor login, so no failover can be automatic")

func (u Unattended) requireNoPolicy(ctx context.Context) error {
	policy, err := u.s.Policy(ctx)
	if err == nil && policy != (Policy{}) {
		return errPolicyNeedsPerson
	}
	return err
}

// setStrict gives a slot a new epoch when it becomes strict. A coordinator that has not seen that can no longer hold the slot.
func (u Unattended) setStrict(ctx context.Context, owners *slot.Map, roster arbiter.In, isStrict bool) error {
	var changes []arbiter.Change
	for _, n := range allSlots.where(owners, func(o slot.Owner) bool { return o.Strict != isStrict }) {
		to := owners[n]
		to.Strict = isStrict
		if isStrict {
			to.Epoch = to.Epoch.Next(to.Epoch.Region())
		} else {
			to.Risk.Complete = false // An older release must be able to compare the stored value.
			to.Losses = nil
		}
		changes = append(changes, arbiter.Change{Slot: n, From: owners[n], To: to})
	}
	for part := range slices.Chunk(changes, arbiter.MaxChanges) {
		if err := u.s.Arbiter.ChangeUnder(ctx, roster, part...); err != nil {
			return err
		}
	}
	return nil
}

// takeOver reads concurrently where it can, because payments wait for each round trip to the arbiter.
func (u Unattended) takeOver(ctx context.Context, from string, owners *slot.Map) error {
	var running *failover.Run
	var reads errgroup.Group
	reads.Go(func() error { return u.hooks.Prepare(ctx, survival.TakeOver, owners) })
	reads.Go(func() (err error) { running, err = u.s.current(ctx); return err })
	p, err := u.planTakeover(ctx, from)
	if err := reads.Wait(); err != nil {
		return err
	}
	if running != nil {
		if err := u.endOperation(ctx, running, from); err != nil {
			return err
		}
		p, err = u.planTakeover(ctx, from)
	}
	if err != nil || len(p.Plan.Slots) == 0 {
		return err
	}
	op, err := u.s.failovers.start(ctx, u.actor, p)
	if err != nil {
		return err
	}
	_, err = op.Drive(ctx, u.progress)
	return err
}

// endOperation completes the region's failover, or an operator's, if its target is not out. It aborts any other operation.
func (u Unattended) endOperation(ctx context.Context, run *failover.Run, failed string) error {
	roster, _, err := u.s.Arbiter.Roster(ctx)
	if err != nil {
		return err
	}
	p := &run.Plan
	change := StatusChange{ID: p.ID, To: failover.Aborting, Leave: p.Kind == failover.Forced, Why: "region " + failed + " is out"}
	if run.Status.Ended() || p.Kind == failover.Forced && !roster.IsOut(p.To) && (p.From == failed || !p.Loss.Risk.Complete) {
		change.To, change.Leave = failover.Running, false
	}
	op, err := u.s.moves.ChangeStatus(ctx, u.actor, change)
	if err != nil {
		return err
	}
	_, err = op.Drive(ctx, u.progress)
	return err
}

// planTakeover does not ask the failed region, and computes no exposure, because there is none.
func (u Unattended) planTakeover(ctx context.Context, from string) (*FailoverPlan, error) {
	req, state := &FailoverRequest{From: from, To: u.self}, &failoverState{}
	var roster survival.Roster // The conductor reads it again for each write, and compares it.
	var reads errgroup.Group
	limited, cancel := u.s.within(ctx)
	defer cancel()
	reads.Go(func() (err error) { state.dep, err = u.s.Arbiter.Deployment(limited); return err })
	reads.Go(func() (err error) { state.owners, err = u.s.Arbiter.Owners(limited); return err })
	reads.Go(func() (err error) { roster, _, err = u.s.Arbiter.Roster(limited); return err })
	reads.Go(func() error { return u.requireNoPolicy(ctx) })
	reads.Go(func() error { state.to = u.s.region(ctx, u.self); return nil })
	findings, findingsErr := u.s.failovers.listFindings(ctx)
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	if err := cmp.Or(roster.CheckTakeover(from, u.self, state.owners), state.guard(req)); err != nil {
		return nil, err
	}
	p := &FailoverPlan{owners: state.owners}
	p.selectSlots(req, state, allSlots, &failover.Loss{Evidence: failover.Epoch, Risk: slot.Risk{Policy: slot.Allow, Complete: true}})
	p.Plan.Who, p.Plan.Why = u.s.nameOf(u.actor), unattendedReason
	p.addFindings(findings, findingsErr)
	return p, nil
}
