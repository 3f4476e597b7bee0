package balance

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// OldOrder is a decided order of the single-region service.
type OldOrder struct {
	// Payment includes its Refusals.
	Payment     *payment.Payment
	Refunds     []*payment.Refund
	Reservation *payment.Order
	ReversalNo  string
	// Keys has idempotency keys by gid, and by the id of a reservation.
	Keys map[string][]string
}

// AddOrder converts an order to the log that its requests would have left, so that a repeat gets the same answer.
func (im *Importer) AddOrder(ctx context.Context, old OldOrder) error {
	p := old.Payment
	id := core.OrderID(p.Merchant, p.OrderNo)
	var order core.Account
	for _, r := range old.receipts(id) {
		if r.State == payment.Processing {
			return fmt.Errorf("transaction %s of order %q is not decided; run the single-region service until it is", r.Gid, p.OrderNo)
		}
		if r.State == payment.Paid {
			im.log(&order, r.Of, r.Gid)
		}
		if err := im.logReceipt(ctx, &order, r, old.Keys[r.Gid]); err != nil {
			return err
		}
	}
	if old.ReversalNo != "" {
		im.log(&order, core.Operation{Account: id, Reverse: &payment.ReversalRequest{Merchant: p.Merchant, OrderNo: p.OrderNo, ReversalNo: old.ReversalNo}}, "")
	}
	if got := order.Payment(); got != nil && (got.State != p.State || got.Refunded != p.Refunded) || len(order.FollowUps()) > 0 {
		return fmt.Errorf("order %q of %q has unfinished work, such as a reversal; run the single-region service until it has ended", p.OrderNo, p.Merchant)
	}
	if p.State == payment.Paid {
		im.count(core.AccountID(core.KindBuyer, "", p.Buyer), p)
		im.count(core.AccountID(core.KindMerchant, "", p.Merchant), p)
	}
	if order.Unused() { // Only a withdrawn reversal.
		return nil
	}
	return im.add(ctx, id, order)
}

func (im *Importer) count(id string, p *payment.Payment) {
	if im.flows == nil {
		im.flows = map[string]flow{}
	}
	im.flows[id] = flow{im.flows[id].paid + p.Amount, im.flows[id].refunded + p.Refunded}
}

func (im *Importer) logReceipt(ctx context.Context, order *core.Account, r core.Receipt, keys []string) error {
	if len(keys) == 0 {
		im.log(order, core.Operation{Account: r.Of.Account, Receipt: &r}, "")
	}
	for _, key := range keys {
		keyed := r
		keyed.Key = core.KeyID(r.Of.Account, key)
		im.log(order, core.Operation{Account: r.Of.Account, Receipt: &keyed}, "")
		var bound core.Account
		im.log(&bound, core.Operation{Account: keyed.Key, Bind: r.Of.RequestDigest()}, "")
		if err := im.add(ctx, keyed.Key, bound); err != nil {
			return err
		}
	}
	return nil
}

func (old OldOrder) receipts(id string) (all []core.Receipt) {
	p, attempts := old.Payment, map[string]int{}
	pay := func(in payment.Request) core.Operation {
		attempts[core.Digest(in)]++
		return core.Operation{Account: id, Pay: &in, Sequence: attempts[core.Digest(in)] - 1}
	}
	for _, r := range p.Refusals {
		all = append(all, core.Receipt{Of: pay(r.Request), Gid: r.Gid, State: payment.Refused, Reason: r.Reason, CreatedMS: r.CreatedMS, DecidedMS: r.DecidedMS})
	}
	if p.Buyer == "" { // It was reversed before anyone paid.
		return all
	}
	charge := core.Event{Operation: pay(p.Request), Gid: p.Gid}
	if r := old.Reservation; r != nil {
		charge.Reserved = r.Items
		atMS := r.ExpiresMS - r.TTL().Milliseconds()
		all = append(all, core.Receipt{Of: core.Operation{Account: id, Reserve: &r.OrderRequest}, Gid: r.ID, State: payment.Paid, CreatedMS: atMS, DecidedMS: atMS})
	}
	all = append(all, core.Receipt{Of: charge.Operation, Gid: p.Gid, State: p.State, Reason: p.Reason, CreatedMS: p.CreatedMS, DecidedMS: p.DecidedMS})
	for _, r := range old.Refunds {
		all = append(all, core.Receipt{Of: core.RefundOf(charge, r.RefundRequest), Gid: r.Gid, State: r.State, Reason: r.Reason, CreatedMS: r.CreatedMS, DecidedMS: r.DecidedMS})
	}
	return all
}
