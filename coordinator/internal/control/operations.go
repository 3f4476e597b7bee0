package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Operation is an authorized handle on a recorded operation. Its state is in the arbiter, so any process can continue it.
// It is not safe for concurrent use.
type Operation struct {
	ID        string
	service   Moves
	conductor *conduct.Conductor
	world     *testedWorld
	// started is the plan, if this handle has started the operation.
	started *failover.Plan
	// copiedTo is the region that has the cancelled branches of all remaining slots.
	copiedTo string
	// followed is the operator's request, if the coordinators drive the operation for it.
	followed *FailoverRequest
}

// testedWorld remembers the slots in which a test transaction succeeded, and respects earlier seals.
type testedWorld struct {
	*adminclient.Client
	arbiter *arbiter.Arbiter
	tested  sync.Map
}

func (w *testedWorld) Freeze(ctx context.Context, lost, target string, epochs map[int]slot.Epoch) (map[int]*slot.Seal, error) {
	earlier, err := w.arbiter.AllSeals(ctx)
	if err != nil {
		return nil, err
	}
	return w.FreezeAfter(ctx, lost, target, epochs, earlier)
}

func (w *testedWorld) Canary(ctx context.Context, region string, n int) error {
	err := w.Client.Canary(ctx, region, n)
	if err == nil {
		w.tested.Store(n, true)
	}
	return err
}

func (s Moves) operation(a Actor, id string) *Operation {
	op := &Operation{ID: id, service: s, conductor: s.conductor(a), world: &testedWorld{Client: s.Regions, arbiter: s.Arbiter}}
	op.conductor.World = op.world
	op.conductor.CatchUp = op.prepareBatch
	op.conductor.BeforeRest = op.awaitAdoption
	return op
}

// start records a new operation, unless another one holds the lock. owners, unless nil, are those of a failover's plan, whose first writes need no reads.
func (op *Operation) start(ctx context.Context, p failover.Plan, owners *slot.Map) error {
	limited, cancel := op.service.within(ctx)
	defer cancel()
	var preparing errgroup.Group
	if owners != nil {
		preparing.Go(func() error { return op.conductor.Prepare(limited, owners) })
	}
	pinErr := pinParticipants(limited, op.service.Arbiter)
	if err := preparing.Wait(); err != nil {
		return fail(Unavailable, checkArbiter, "%w", err)
	}
	if pinErr != nil {
		return fail(Unavailable, Action{Kind: ListParticipants}, "could not record where pinned accounts are; no slot was moved: %w", pinErr)
	}
	switch err := op.conductor.Start(ctx, p, time.Now()); {
	case err == nil:
		op.started = &p
		return nil
	case !errors.Is(err, conduct.ErrBusy):
		return fail(Unavailable, resumeOrAbort, "%w", err)
	default:
		if r, loadErr := op.conductor.Load(ctx, ""); loadErr == nil {
			err = fmt.Errorf("%w: %s, of %d slots from %s to %s", conduct.ErrBusy, Describe(&r), len(r.Plan.Slots), r.Plan.From, r.Plan.To)
			if r.Status == failover.Running {
				return fail(Busy, awaitOperation, "%w", err)
			}
		}
		return fail(Busy, resumeOrAbort, "%w", err)
	}
}

// relayTokens prepares a target that had no slots while a participant's database moved to another server.
func (op *Operation) relayTokens(ctx context.Context) error {
	ctx, cancel := op.service.within(ctx)
	defer cancel()
	plan := op.started
	if plan == nil {
		run, err := op.service.conductor(Actor{}).Load(ctx, op.ID)
		if err != nil || run.Status == failover.Aborting || run.Status.Ended() {
			return err
		}
		plan = &run.Plan
	}
	return participantstore.Relay(ctx, op.service.Arbiter, op.service.Regions, plan.To, plan.Slots)
}

// Result is an operation that has ended or paused.
type Result struct {
	failover.Run
	// Moved counts the slots that have moved. Tested counts those in which this process ran a test transaction.
	Moved, Tested int
	// WasFollowed means that the coordinators have driven it, and have run the test transactions.
	WasFollowed bool
}

// Drive continues the operation until it ends or is paused. progress, if not nil, receives a description of each step.
func (op *Operation) Drive(ctx context.Context, progress func(string)) (*Result, error) {
	drive := op.conduct
	if op.followed != nil {
		drive = op.follow
	}
	run, err := drive(ctx, progress)
	if err != nil {
		return nil, fail(Incomplete, Action{Kind: Resume}, "the operation has stalled: %w", err)
	}
	out := &Result{Run: run, WasFollowed: op.followed != nil}
	for _, batch := range run.Batches {
		out.Moved += len(batch.Slots)
		for _, n := range batch.Slots {
			if _, ok := op.world.tested.Load(n); ok {
				out.Tested++
			}
		}
	}
	return out, nil
}

func (op *Operation) conduct(ctx context.Context, progress func(string)) (failover.Run, error) {
	if progress != nil {
		op.conductor.Tell = func(format string, args ...any) { progress(fmt.Sprintf(format, args...)) }
	}
	if err := op.relayTokens(ctx); err != nil {
		return failover.Run{}, err
	}
	return op.conductor.Drive(ctx, op.ID)
}

// Conclude returns the next step after an operation. It fails if the operation was aborted, or if moved accounts are still unusable
// after accountsWait (0 means 30 seconds). After a failover it also waits until the transactions in doubt are listed.
func (s Moves) Conclude(ctx context.Context, r *failover.Run, accountsWait time.Duration) (Action, error) {
	next := Action{Kind: VerifyRegions}
	switch isFailover := r.Plan.Kind == failover.Forced && len(r.Batches) > 0; {
	case isFailover && !r.Plan.Loss.Risk.Complete:
		next = Action{Kind: ListInDoubt, Region: r.Plan.To}
	case isFailover, r.Status == failover.Aborted:
		next = Action{Kind: ShowStatus}
	}
	switch r.Status {
	case failover.Aborted:
		return next, fail(Incomplete, next, "it was aborted: %s", text.Shorten(r.Failure, 300))
	case failover.Paused:
		next = Action{Kind: Resume}
	case failover.Done:
		unusable := s.accounts.checkMovedAccounts(ctx, r, cmp.Or(accountsWait, defaultAccountsWait))
		if next.Kind == ListInDoubt {
			if err := s.awaitDoubts(ctx, &r.Plan); err != nil && unusable != nil {
				unusable = fmt.Errorf("%w\nthe list of transactions in doubt may be incomplete: %s", unusable, text.Escape(err.Error()))
			} else if err != nil {
				next.Note = "the list may be incomplete: " + text.Escape(err.Error())
			}
		}
		if unusable != nil {
			return next, fail(Incomplete, Action{Kind: VerifyRegions, Note: "after fixing the cause; Lockstep retries automatically"}, "the slots have moved, but %w", unusable)
		}
	case failover.Running, failover.Aborting:
	}
	return next, nil
}

// LoadOperation reads an operation. The empty id means the one in progress.
func (s Moves) LoadOperation(ctx context.Context, id string) (*failover.Run, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	run, err := s.conductor(Actor{}).Load(ctx, id)
	switch {
	case errors.Is(err, conduct.ErrNone) && id == "":
		return nil, fail(NotFound, Action{Kind: ShowHistory}, "no operation is in progress")
	case errors.Is(err, conduct.ErrNone):
		return nil, fail(NotFound, Action{Kind: ShowHistory}, "there is no operation %q", id)
	}
	return &run, err
}

// StatusChange pauses, resumes or aborts an operation.
type StatusChange struct {
	// ID is the operation. Empty means the one in progress.
	ID string
	// To is Paused, Running or Aborting.
	To failover.Status
	// Leave aborts a failover without serving the slots that it took, so that another failover can take them.
	Leave bool
	Why   string
}

// ChangeStatus records a change of status. Drive the returned operation unless it is nil. There can be one even with an error,
// because an operation that has ended may still hold the lock.
func (s Moves) ChangeStatus(ctx context.Context, a Actor, change StatusChange) (*Operation, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	run, err := s.LoadOperation(ctx, change.ID)
	if err != nil {
		return nil, err
	}
	if change.To == failover.Aborting && !a.isWatcher && !run.Status.Ended() {
		if err := s.noteAbort(ctx, &run.Plan); err != nil {
			return nil, err
		}
	}
	op := s.operation(a, run.Plan.ID)
	var now failover.Run
	switch {
	case run.Status == failover.Aborting && change.To == failover.Running:
	case change.Leave:
		now, err = op.conductor.Leave(ctx, op.ID, change.Why, time.Now())
	default:
		now, err = op.conductor.Set(ctx, op.ID, change.To, change.Why, time.Now())
	}
	switch {
	case errors.Is(err, conduct.ErrEnded) && change.To != failover.Running:
		return op, fail(Conflict, Action{Kind: ShowHistory}, "operation %s was %s before it could be %s", op.ID, now.Status, change.To)
	case errors.Is(err, conduct.ErrAtOnce):
		return nil, fail(Conflict, Action{Kind: Abort}, "%w; abort takes no further slots and completes those already taken", err)
	case err != nil && !errors.Is(err, conduct.ErrEnded):
		return nil, fail(Unavailable, Action{Kind: Resume}, "%w", err)
	case change.To == failover.Paused:
		return nil, nil
	}
	return op, nil
}

// Switch and Switched are the audit actions for an attempted and a successful traffic switch.
const Switch, Switched = "switch", "switched"

// Unswitched returns the latest operation if it is a completed failover whose traffic switch is not in the audit, or else nil.
// The switch runs after the lock is released, so that payments do not wait for it.
func (s Moves) Unswitched(ctx context.Context) (*failover.Run, error) {
	c := s.conductor(Actor{})
	runs, err := c.Runs(ctx)
	if err != nil || len(runs) == 0 {
		return nil, err
	}
	last := slices.MaxFunc(runs, func(a, b failover.Run) int { return cmp.Compare(a.BegunMillis, b.BegunMillis) })
	if last.Status != failover.Done || last.Plan.Loss == nil || last.Plan.Loss.OnSwitch == "" {
		return nil, nil
	}
	lines, err := c.History(ctx)
	if err != nil || slices.ContainsFunc(lines, func(l conduct.Entry) bool { return l.Act == Switched && l.Op == last.Plan.ID }) {
		return nil, err
	}
	return &last, nil
}

// Stalled is the audit action of a server that stopped driving an operation after an error.
const Stalled = "stalled"

// Progress is an operation with its audit lines.
type Progress struct {
	Run   *failover.Run   `json:"run"`
	Steps []conduct.Entry `json:"steps"`
}

// Progress reads an operation and its audit lines.
func (s Moves) Progress(ctx context.Context, id string) (*Progress, error) {
	run, err := s.LoadOperation(ctx, id)
	if err != nil {
		return nil, err
	}
	history, err := s.History(ctx, "")
	if err != nil {
		return nil, err
	}
	return &Progress{run, slices.DeleteFunc(history.Audit, func(line conduct.Entry) bool { return line.Op != id })}, nil
}
