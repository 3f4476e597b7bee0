package barrier

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// workRun divides the calls of one DoWork among as few local transactions as their locks allow.
type workRun struct {
	b       *Barrier
	within  time.Duration
	calls   []*Call
	results []Result
	work    Work
}

func (r *workRun) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if r.within <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, r.within)
}

// run answers the calls at some indexes, which are of distinct branches.
// A call that may be stuck runs alone. If it succeeds, its slot is free again, and the others of that slot share a batch.
// Calls that have failed before share a batch of their own, so they need only one commit once the cause is gone.
func (r *workRun) run(ctx context.Context, indexes []int) {
	for len(indexes) > 0 {
		var free, failing, stuck []int
		for _, i := range indexes {
			switch {
			case r.work.LockWait > 0 && r.b.stuck.has(r.calls[i]):
				stuck = append(stuck, i)
			case r.b.failing.has(r.calls[i]):
				failing = append(failing, i)
			default:
				free = append(free, i)
			}
		}
		r.together(ctx, free)
		r.together(ctx, failing)
		if len(stuck) == 0 {
			return
		}
		r.alone(ctx, stuck[0])
		indexes = stuck[1:]
	}
}

// aloneMax is the size of the largest batch whose calls are repeated alone after it has failed.
const aloneMax = 32

// together halves a batch that has waited for a lock in vain, so that the calls which do not need that lock still share a commit.
//
// After any other failure, a large batch is repeated in parts. It may have timed out on an overloaded machine, where hundreds of
// single commits would take minutes, and no other call is served meanwhile.
func (r *workRun) together(ctx context.Context, indexes []int) {
	if len(indexes) > 1 {
		bounded, cancel := r.bounded(ctx)
		err := r.b.batch(bounded, r.calls, indexes, r.results, r.work)
		cancel()
		if err == nil {
			return
		}
		if r.work.LockWait > 0 && sqlformat.IsLockTimeout(err) {
			r.work.LockWait = briefLockWait // The full wait is spent.
			r.run(ctx, indexes[:len(indexes)/2])
			r.run(ctx, indexes[len(indexes)/2:])
			return
		}
		if r.work.Failed != nil {
			r.work.Failed(len(indexes), err)
		}
	}
	if len(indexes) > aloneMax {
		for part := range slices.Chunk(indexes, aloneMax) {
			r.run(ctx, part)
		}
		return
	}
	for _, i := range indexes {
		r.alone(ctx, i)
		if len(indexes) > 1 && r.results[i].Err != nil {
			r.b.failing.add(r.calls[i])
		}
	}
}

func (r *workRun) alone(ctx context.Context, i int) {
	ctx, cancel := r.bounded(ctx)
	defer cancel()
	call, result := r.calls[i], &r.results[i]
	call.calls--
	wait := r.b.stuck.lockWait(call, r.work.LockWait)
	result.Outcome, result.Err = r.b.do(ctx, call, wait, func(tx *sql.Tx) error { return r.work.One(i, tx) })
	if wait > 0 {
		r.b.stuck.note(call, wait, result.Err)
	}
}
