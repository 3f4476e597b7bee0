package balance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/region/delay"
)

const (
	settlePage = 200
	// An order waits for several round trips to the arbiter, and an overload leaves thousands of them without their receipts.
	settleAtOnce = 64
	// salesPause is the time between two checks whether the deployment has switched to a data format that can sell reservations.
	salesPause = 30 * time.Second
)

// Settle runs the follow-ups of the orders whose home is this region, until ctx ends. Several processes may run it.
func (s *Service) Settle(ctx context.Context, every time.Duration) {
	var seen map[string]bool
	for {
		if !delay.Wait(ctx, every) {
			return
		}
		var err error
		if seen, err = s.settleOnce(ctx, seen); err != nil && ctx.Err() == nil {
			s.log.Warn("could not complete all open orders; retrying", "err", err)
		}
		s.reportJob("completing the open orders", err)
	}
}

// settleOnce returns the orders that are due. It works only on those that were due before: a request may still be handling the others.
func (s *Service) settleOnce(ctx context.Context, before map[string]bool) (map[string]bool, error) {
	due := map[string]bool{}
	return due, s.eachDatabase(func(database *Service) error { return s.settleIn(ctx, database, before, due) })
}

func (s *Service) settleIn(ctx context.Context, database *Service, before, due map[string]bool) error {
	var workers errgroup.Group
	workers.SetLimit(settleAtOnce)
	for _, id := range database.sales.take() {
		workers.Go(func() error {
			err := s.settleOrder(ctx, id)
			if err != nil {
				database.sales.add(id)
			}
			return faultIn(err)
		})
	}
	for after := ""; ; {
		var page []string
		err := database.scan(ctx, "due_ms BETWEEN 1 AND ? AND id > ? ORDER BY id LIMIT ?", []any{time.Now().UnixMilli(), after, settlePage},
			func(id string, _ core.Account) { page, after = append(page, id), id })
		for _, id := range page {
			if due[id] = true; before[id] {
				workers.Go(func() error { return faultIn(s.settleOrder(ctx, id)) })
			}
		}
		if err != nil || len(page) < settlePage {
			return errors.Join(err, workers.Wait())
		}
	}
}

// faultIn returns nil for an order that only waits for a failed region's recovery. The order stays due.
func faultIn(err error) error {
	if core.AwaitsRecovery(err) {
		return nil
	}
	return err
}

// settleOrder returns a core.RecoveryProblem only if nothing else has failed.
func (s *Service) settleOrder(ctx context.Context, id string) error {
	database, err := s.databaseOf(id)
	if err != nil {
		return err
	}
	local, home, err := database.accounts.Read(ctx, id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, defaultWait)
	defer cancel()
	p := &pass{service: s, waitUntil: time.Now().Add(defaultWait - grace)}
	for _, work := range local.KeysToBind() {
		if _, err := run[any](ctx, p, work); err != nil {
			return fmt.Errorf("%s: bind the key of a recovered payment: %w", id, err)
		}
	}
	expected := core.Snapshot{Account: local, Format: core.ExtendedFormat}
	if time.Now().UnixMilli() < database.sales.pausedUntilMS.Load() {
		expected.Format = core.JoinedFormat
	}
	if !home || len(expected.DueWork(time.Now().UnixMilli())) == 0 {
		return nil
	}
	order, err := p.read(ctx, id)
	if err == nil && local.NeedsSale() && order.Format < core.ExtendedFormat {
		database.sales.pausedUntilMS.Store(time.Now().Add(salesPause).UnixMilli())
	}
	var waiting error
	for _, work := range order.DueWork(time.Now().UnixMilli()) {
		if _, failure := run[any](ctx, p, work); core.AwaitsRecovery(failure) {
			waiting = failure
		} else {
			err = errors.Join(err, failure)
		}
	}
	if err := cmp.Or(err, waiting); err != nil {
		return fmt.Errorf("%s: %w", id, err)
	}
	return nil
}

// salesDue has the orders that this process has written with core.Account.NeedsSale. It only saves time: an order that is lost
// from it is sold when its reservation expires.
type salesDue struct {
	mu sync.Mutex
	// An order stays in recent for one round, because its local transaction may not have committed yet.
	recent, ready map[string]bool

	pausedUntilMS atomic.Int64
}

func (d *salesDue) add(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.recent == nil {
		d.recent = map[string]bool{}
	}
	d.recent[id] = true
}

// take starts a round.
func (d *salesDue) take() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	ids := slices.Collect(maps.Keys(d.ready))
	d.ready, d.recent = d.recent, nil
	return ids
}
