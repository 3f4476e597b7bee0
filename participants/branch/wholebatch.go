package branch

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file hands all calls of a local transaction to accounts that can run them together, as package replicated does.

const (
	// wholeBatchSet is the barrier.Work set that those calls share. The sets of OpAll functions follow it.
	wholeBatchSet = 0
	// defaultWholeBatchMax is large because a batch reads and writes an account once, however many calls it has.
	defaultWholeBatchMax = 512
	// maxConflicts bounds how often a call runs again because another process changed its account.
	maxConflicts = 5
	// lockedPause is the time after which a call for a locked account runs again.
	lockedPause = 100 * time.Millisecond
)

// joinWholeBatch adds an operation to the set, if the participant's accounts run its branch.
func joinWholeBatch[P any](p *Participant, name string, o *operation) {
	runner, ok := p.movable.(wholebatch.Runner)
	if !ok || !runner.Runs(name) {
		return
	}
	p.exec.mu.Lock()
	p.exec.o.BatchMax = p.wholeBatchMax
	p.exec.mu.Unlock()
	o.set, o.branch, o.apart = wholeBatchSet, name, runner.MayBeLocked
	o.replacesRows = runner.ReplacesRows
	o.decode = func(raw []byte, overGRPC bool) (any, error) { return Decode[P](raw, overGRPC) }
	o.keeper, _ = p.movable.(holdKeeper)
	run, op := o.run, o.op
	o.run = func(ctx context.Context, tx *sql.Tx, call *barrier.Call, raw []byte, overGRPC bool) error {
		if err := runner.CheckPayload(name, op, raw); err != nil {
			return err
		}
		return run(ctx, tx, call, raw, overGRPC)
	}
	o.all = func(ctx context.Context, tx *sql.Tx, jobs []*job) error {
		return p.runWholeBatch(ctx, tx, runner, jobs)
	}
}

// runWholeBatch returns barrier.MemberErrors, unless the batch fails as a whole.
func (p *Participant) runWholeBatch(ctx context.Context, tx *sql.Tx, runner wholebatch.Runner, jobs []*job) error {
	var blockable []*barrier.Call
	for _, j := range jobs {
		if p.canBeBlocked(j.call) {
			blockable = append(blockable, j.call)
		}
	}
	blocks, err := p.barrier.BlocksForAll(ctx, tx, blockable)
	if err != nil {
		return fmt.Errorf("read the blocked accounts: %w", err)
	}

	answers := make(barrier.MemberErrors, len(jobs))
	calls, positions := make([]wholebatch.Call, 0, len(jobs)), make([]int, 0, len(jobs))
	for i, j := range jobs {
		if p.canBeBlocked(j.call) {
			answers[i] = p.deferIfBlocked(ctx, tx, blocks[0], j.op.branch, j.call, j.payload)
			blocks = blocks[1:]
		}
		payload, err := j.op.decode(j.payload, j.overGRPC)
		if err != nil {
			answers[i] = fmt.Errorf("%w: payload: %w", barrier.ErrInvalid, err)
		}
		if answers[i] == nil {
			answers[i] = runner.CheckPayload(j.op.branch, j.op.op, j.payload)
		}
		if answers[i] == nil {
			calls = append(calls, wholebatch.Call{Call: j.call, Branch: j.op.branch, Payload: payload})
			positions = append(positions, i)
		}
	}
	results, err := runner.RunBatch(ctx, tx, calls)
	if err != nil {
		return err
	}
	for n, i := range positions {
		answers[i] = results[n]
	}
	return answers
}

// stopReads ends the background reads of the participant's accounts.
func (p *Participant) stopReads() {
	if runner, ok := p.movable.(wholebatch.Runner); ok {
		runner.StopReads()
	}
}

// finish answers a job, or queues it again after a conflict that changed nothing. unrun is its call before it ran.
//
// A batch request is answered only when all of its calls are. Its call for a locked account therefore fails at once, and
// the coordinator repeats it. A call that came alone delays no other, so it keeps trying for Options.Timeout.
func (x *executor) finish(j *job, unrun barrier.Call, err error) {
	if sqlformat.IsLockTimeout(err) {
		err = fmt.Errorf("a row %w (%w)", wholebatch.ErrLocked, err)
	}
	if unproven, ok := errors.AsType[wholebatch.UnprovenError](err); ok {
		x.wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(j.ctx), x.o.Timeout)
			defer cancel()
			j.done(errors.Join(err, unproven.StopAccount(ctx)))
		})
		return
	}
	var pause time.Duration
	switch {
	case (errors.Is(err, wholebatch.ErrChanged) || errors.Is(err, barrier.ErrRowDeleted)) && j.conflicts < maxConflicts:
		j.conflicts++
	case (errors.Is(err, wholebatch.ErrLocked) || errors.Is(err, wholebatch.ErrBeingRead)) && !j.aloneSince.IsZero() && time.Since(j.aloneSince) < x.o.Timeout:
		pause = lockedPause
	default:
		j.done(err)
		return
	}
	*j.call = unrun
	time.AfterFunc(pause, func() { x.start([]*job{j}) })
}
