package sagas

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file starts the transactions that wait at their second step, so that a fault finds them half done.

// overloadedFor is how long a 429 must last to count as the limit. It is three times the coordinator's Retry-After.
const overloadedFor = 15 * time.Second

var errNotWaiting = errors.New("its second step has not been called")

// StartInterrupted starts a few sagas and a message in some slots, and returns once they wait. They are retried every second.
func (w *Workload) StartInterrupted(ctx context.Context, coordinator string, in Slots) error {
	var started []*transaction
	for i := range interruptedKinds {
		started = append(started, w.add(&interruptedKinds[i], in))
	}
	return w.repeatEach(ctx, started, func(ctx context.Context, t *transaction) error { return w.sendUntilWaiting(ctx, t, coordinator) })
}

func (w *Workload) sendUntilWaiting(ctx context.Context, t *transaction, coordinator string) error {
	if err := w.send(ctx, t, coordinator); err != nil {
		return err
	}
	if !t.is((*transaction).isWaiting) {
		return errNotWaiting
	}
	return nil
}

// StartLong starts n sagas in some slots, and returns once they wait. They are retried after an hour, or in Finish.
// It stops early at a persistent 429, and returns the number that the coordinator has accepted.
func (w *Workload) StartLong(ctx context.Context, coordinator string, in Slots, n int) (accepted int, _ error) {
	var taken, waiting atomic.Int64
	var isFull atomic.Bool
	group, ctx := errgroup.WithContext(ctx)
	for range clients {
		group.Go(func() error {
			for !isFull.Load() && taken.Add(1) <= int64(n) {
				isAccepted, err := w.startLong(ctx, w.add(&longSaga, in), coordinator)
				if err != nil {
					return err
				}
				if isAccepted {
					waiting.Add(1)
				} else {
					isFull.Store(true)
				}
			}
			return nil
		})
	}
	err := group.Wait()
	return int(waiting.Load()), err
}

func (w *Workload) startLong(ctx context.Context, t *transaction, coordinator string) (isAccepted bool, _ error) {
	otherAnswerAt := time.Now()
	err := w.repeat(ctx, t, func() error {
		err := w.sendUntilWaiting(ctx, t, coordinator)
		if !errors.Is(err, errOverloaded) {
			otherAnswerAt = time.Now()
		} else if time.Since(otherAnswerAt) > overloadedFor {
			t.locked(func() { t.isRejected = true })
			return nil
		}
		return err
	})
	return t.is(func(t *transaction) bool { return t.isAcknowledged }), err
}

// Release lets the waiting steps of all transactions so far succeed.
func (w *Workload) Release() {
	for _, t := range w.transactions() {
		t.locked(func() { t.isReleased = true })
	}
}

// HalfDone counts, by slot, the acknowledged sagas that have some but not all steps in effect.
func (w *Workload) HalfDone() (bySlot [slot.Count]int) {
	for _, t := range w.where((*transaction).isHalfDoneSaga) {
		bySlot[slot.Of(t.gid)]++
	}
	return bySlot
}
