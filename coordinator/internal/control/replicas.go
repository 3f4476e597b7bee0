package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// preparationFactor times the plan's patience bounds the preparation of one batch.
	preparationFactor = 5
	// freshFor is the age up to which a catch-up is never repeated, however low the permitted lag.
	freshFor = 5 * time.Second
	// slowRepeats is how often a slow catch-up is repeated.
	slowRepeats = 2
)

// prepareBatch runs while a batch's slots still serve. Its error aborts the move, so no timeout lets the batch drain.
func (op *Operation) prepareBatch(ctx context.Context, r *failover.Run, slots []int) error {
	limit := preparationFactor * r.Plan.Patience()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := op.awaitTarget(ctx, r.Plan.Patience(), func() error {
		if err := op.checkAdopted(ctx, r); err != nil {
			return err
		}
		return op.checkLag(ctx, r)
	})
	if err == nil {
		err = op.prepareReplicas(ctx, r, slots)
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("the next batch was not prepared within %v; repeat the command, if necessary with a higher --deadline: %w", limit, err)
	}
	return err
}

// awaitAdoption gives the payments that have waited for a batch the whole rest to finish. The next batch may have another of
// their accounts. It permits nothing: prepareBatch checks again.
func (op *Operation) awaitAdoption(ctx context.Context, r *failover.Run) {
	if err := op.awaitTarget(ctx, millis(r.Plan.DeadlineMillis), func() error { return op.checkAdopted(ctx, r) }); err != nil {
		op.tell("%v", err)
	}
}

// awaitTarget repeats a check until it passes.
func (op *Operation) awaitTarget(ctx context.Context, patience time.Duration, check func() error) error {
	const poll, pollsBeforeReport = 100 * time.Millisecond, 30
	for began, polls := time.Now(), 1; ; polls++ {
		err := check()
		if err == nil {
			return nil
		}
		if polls == pollsBeforeReport {
			op.tell("the next batch waits: %v", err)
		}
		if time.Since(began) > patience || delay.Sleep(ctx, poll) != nil {
			return fmt.Errorf("the next batch has waited %v: %w", time.Since(began).Round(time.Second), err)
		}
	}
}

// checkAdopted fails until every participant has adopted the previous batch, so that pauses do not pile up.
func (op *Operation) checkAdopted(ctx context.Context, r *failover.Run) error {
	if len(r.Batches) == 0 {
		return nil
	}
	slots := r.Batches[len(r.Batches)-1].Slots
	_, region := r.Direction()
	if hasJustTurned := r.Back && r.Next == 0; hasJustTurned {
		region = r.Plan.To
	}
	reading, cancel := op.service.within(ctx)
	defer cancel()
	epochs, err := op.service.Arbiter.Epochs(reading, slots)
	if err != nil {
		return err
	}
	var owners slot.Map
	for i, n := range slots {
		owners[n].Epoch = epochs[i]
	}
	if causes := op.service.accounts.unadopted(ctx, region, &owners, slots); len(causes) > 0 {
		return fmt.Errorf("the accounts of %d slots are unusable in %s: %s", len(causes), region, causeList(causes))
	}
	return nil
}

// checkLag fails while the target's journal lags, because the batch would stay paused until its seals arrive.
func (op *Operation) checkLag(ctx context.Context, r *failover.Run) error {
	if r.Plan.MaxLagMillis == 0 {
		return nil
	}
	from, to := r.Direction()
	var status adminclient.RegionStatus
	if err := op.service.Regions.Call(ctx, to, http.MethodGet, "/v1/region/status", &status); err != nil {
		return fmt.Errorf("read the lag of %s: %w", to, err)
	}
	if origin := originOf(&status, from); origin != nil && origin.LagMillis > r.Plan.MaxLagMillis {
		return fmt.Errorf("%s is %v behind %s, and --max-lag is %v", to, millis(origin.LagMillis), from, millis(r.Plan.MaxLagMillis))
	}
	return nil
}

// prepareReplicas lets the target's replicas catch up. It retries for as long as the batch itself would.
func (op *Operation) prepareReplicas(ctx context.Context, r *failover.Run, slots []int) error {
	var firstFailure time.Time
	for {
		err := op.repeatIfSlow(millis(r.Plan.MaxLagMillis), func() error { return op.prepareOnce(ctx, r, slots) })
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
		if time.Since(firstFailure).Milliseconds() > failover.AttemptsMax*r.Plan.DeadlineMillis || delay.Sleep(ctx, 250*time.Millisecond) != nil {
			return err
		}
	}
}

// repeatIfSlow shortens the pause, because the replicas fall behind again during a long catch-up.
// Slowness is no failure: the target compares them again after the release.
func (op *Operation) repeatIfSlow(maxLag time.Duration, catchUp func() error) error {
	for repeats := 0; ; repeats++ {
		began := time.Now()
		err := catchUp()
		took := time.Since(began)
		if err != nil || maxLag == 0 || took <= max(freshFor, maxLag) {
			return err
		}
		// The caller's time limit is several minutes, and a repeat must not use it up.
		if repeats == slowRepeats || took > time.Minute {
			op.tell("the replicas needed %v to catch up; continuing, but the pause may be as long", took.Round(time.Millisecond))
			return nil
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
