package shop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

const (
	immediately  = 1 // a due time
	settlePage   = 200
	settleAtOnce = 8
)

// followUp is work on an order that does not wait for a client.
type followUp struct {
	operation
	dueMS int64
}

func (f followUp) due(now time.Time) bool { return f.dueMS != 0 && f.dueMS <= now.UnixMilli() }

func (a account) followUps() (all []followUp) {
	for _, o := range a.outcomes() {
		if o.hasReceipts() && !o.complete && o.lostGid == "" && (o.acknowledged || o.state == payment.Paid) {
			all = append(all, followUp{o.operation, immediately})
		}
	}
	if op := a.reversalRefund(); op.Refund != nil {
		all = append(all, followUp{op, immediately})
	}
	for _, extra := range a.Events.where(isPay).without(a.charge().Gid) {
		op := refundOf(extra, payment.RefundRequest{RefundNo: "duplicate-" + digest(extra.Gid), Amount: a.refundable(extra)})
		op.Refund.Items, op.Refund.Points = extra.soldAndEarned()
		if op.Refund.Duplicate = true; op.Refund.Amount > 0 && a.refundNumbered(op.Refund.RefundNo) == nil {
			all = append(all, followUp{op, immediately})
		}
	}
	ends := a.Events.where(func(e event) bool { return e.Release || paysReservation(e) })
	if done := len(a.Events.where(func(e event) bool { return e.Retake })); done < len(ends)-1 {
		all = append(all, followUp{operation{Account: ends[0].Account, Retake: true, Sequence: done, Reserved: ends[0].Reserved}, immediately})
	}
	if f := a.expiry(); f.dueMS != 0 {
		all = append(all, f)
	}
	return all
}

// expiry returns the release of an unpaid reservation, or the zero followUp.
func (a account) expiry() followUp {
	if a.reservationState() != reserved {
		return followUp{}
	}
	return followUp{a.release(), a.outcome(a.reservation().operation).expiresMS()}
}

// Settle runs the follow-ups of the orders whose home is this region, until ctx ends. Several processes may run it.
func (s *Service) Settle(ctx context.Context, every time.Duration) {
	var seen map[string]bool
	for {
		select {
		case <-time.After(every):
		case <-ctx.Done():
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
	for after := ""; ; {
		var page []string
		err := database.scan(ctx, "due_ms BETWEEN 1 AND ? AND id > ? ORDER BY id LIMIT ?", []any{time.Now().UnixMilli(), after, settlePage},
			func(id string, _ account) { page, after = append(page, id), id })
		for _, id := range page {
			if due[id] = true; before[id] {
				workers.Go(func() error { return s.settleOrder(ctx, id) })
			}
		}
		if err != nil || len(page) < settlePage {
			return errors.Join(err, workers.Wait())
		}
	}
}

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
	r := &request{Service: s, view: view{}, waitUntil: time.Now().Add(defaultWait - grace)}
	for _, missing := range local.missingReceipts() { // Only this region may know their keys.
		if err := r.write(ctx, missing); err != nil {
			return fmt.Errorf("%s: bind the key of a recovered payment: %w", id, err)
		}
	}
	if !home {
		return nil
	}
	order, err := r.read(ctx, id)
	for _, f := range order.followUps() {
		if f.due(time.Now()) && (order.failedRegion == "" || !order.waitsForRecovery(f.operation)) {
			err = errors.Join(err, r.followUp(ctx, order.outcome(f.operation)))
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", id, err)
	}
	return nil
}

func (a account) waitsForRecovery(op operation) bool {
	return op.needsFullHistory() || op.Refund != nil && digest(op) == digest(a.reversalRefund())
}

func (r *request) followUp(ctx context.Context, o *outcome) error {
	err := r.load(ctx, r.view, o.accounts()...)
	switch {
	case err != nil:
	case o.state == payment.Paid:
		err = r.completeCommit(ctx, o, "")
	case o.Refund != nil:
		_, err = r.refund(ctx, o.operation, "")
	default:
		_, err = r.submit(ctx, o.operation, "")
	}
	return err
}
