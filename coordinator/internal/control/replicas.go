package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/history"
)

// prepareReplicas lets the target's replicas catch up before a batch is paused. It retries for as long as the batch itself would.
func (op *Operation) prepareReplicas(ctx context.Context, r *failover.Run, slots []int) error {
	var firstFailure time.Time
	for {
		err := op.prepareOnce(ctx, r, slots)
		if err == nil || errors.Is(err, history.ErrRefused) {
			return err
		}
		if firstFailure.IsZero() {
			firstFailure = time.Now()
			op.tell("the replicas have not caught up; retrying: %v", err)
		}
		if adminclient.Rejected(err) { // The coordinators have the right credentials, and catch up during the pause.
			op.tell("continuing without that, which lengthens the pause")
			return nil
		}
		if time.Since(firstFailure).Milliseconds() > failover.AttemptsMax*r.Plan.DeadlineMillis || sleep(ctx, 250*time.Millisecond) != nil {
			return err
		}
	}
}

func (op *Operation) tell(format string, args ...any) {
	if op.conductor.Tell != nil {
		op.conductor.Tell(format, args...)
	}
}

func (op *Operation) prepareOnce(ctx context.Context, r *failover.Run, slots []int) error {
	s := op.service
	databases, err := s.compactingDatabases(ctx)
	if err != nil {
		return err
	}
	from, to := r.Direction()
	isFirstBatch := op.copiedTo != to
	var all errgroup.Group
	for _, p := range databases {
		if !p.Movable() || p.Endpoints[from] == "" || p.Endpoints[to] == "" {
			continue
		}
		catchUp := history.CatchUp{SourceRegion: from, Source: s.historyAt(p.Endpoints[from]), Target: s.historyAt(p.Endpoints[to])}
		if isFirstBatch {
			op.tell("comparing the replicas of %s in %s; payments continue", p.Name, to)
		}
		all.Go(func() (err error) {
			if isFirstBatch {
				err = catchUp.CopyCancels(ctx, r.Plan.Slots[r.Next:])
			} else {
				err = awaitPreviousBatch(ctx, catchUp, r)
			}
			if err == nil {
				err = catchUp.Prepare(ctx, slots)
			}
			if err != nil {
				return fmt.Errorf("participant %s: %w", p.Name, err)
			}
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	op.copiedTo = to
	return nil
}

// awaitPreviousBatch keeps the pauses of batches from piling up. It gives up after a batch's deadline; the final check reports the cause.
func awaitPreviousBatch(ctx context.Context, catchUp history.CatchUp, r *failover.Run) error {
	previous := r.Plan.Slots[max(0, r.Next-r.Plan.Batch):r.Next]
	for began := time.Now(); time.Since(began).Milliseconds() < r.Plan.DeadlineMillis; {
		if adopted, err := catchUp.Adopted(ctx, previous); adopted || err != nil {
			return err
		}
		if err := sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
