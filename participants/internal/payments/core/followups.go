package core

import "github.com/lockstep-tx/lockstep/participants/payment"

// This file has the work on an order that does not wait for a client.

// immediately is a due time.
const immediately = 1

// followUp is an operation that an order needs from a time on.
type followUp struct {
	Operation
	dueMS int64
}

func (f followUp) due(nowMS int64) bool { return f.dueMS != 0 && f.dueMS <= nowMS }

// FollowUps returns the operations that the order needs, now or later.
func (a Account) FollowUps() (all []followUp) {
	for _, o := range a.Outcomes() {
		if o.hasReceipts() && !o.Complete && o.LostGid == "" && (o.acknowledged || o.State == payment.Paid) {
			all = append(all, followUp{o.Operation, immediately})
		}
	}
	if op := a.ReversalRefund(); op.Refund != nil {
		all = append(all, followUp{op, immediately})
	}
	for _, extra := range a.Events.Where(IsPay).without(a.Charge().Gid) {
		op := RefundOf(extra, payment.RefundRequest{RefundNo: "duplicate-" + Digest(extra.Gid), Amount: a.Refundable(extra)})
		op.Refund.Items, op.Refund.Points = extra.SoldAndEarned()
		if op.Refund.Duplicate = true; op.Refund.Amount > 0 && a.refundNumbered(op.Refund.RefundNo) == nil {
			all = append(all, followUp{op, immediately})
		}
	}
	for _, refund := range a.RefundsWithoutPayment() {
		if refund.Returns != nil && !a.outcome(*refund.Returns).decided() {
			all = append(all, followUp{*refund.Returns, immediately})
		}
	}
	ends := a.Events.Where(func(e Event) bool { return e.endsReservation() || paysReservation(e) })
	if done := len(a.Events.Where(func(e Event) bool { return e.Retake })); done < len(ends)-1 {
		all = append(all, followUp{Operation{Account: ends[0].Account, Retake: true, Sequence: done, Reserved: ends[0].Reserved}, immediately})
	}
	if f := a.expiry(); f.dueMS != 0 {
		all = append(all, f)
	}
	return all
}

// expiry returns the release of an unpaid reservation, or the zero followUp.
func (a Account) expiry() followUp {
	if a.reservationState() != reserved {
		return followUp{}
	}
	return followUp{a.release(), a.outcome(a.reservation().Operation).expiresMS()}
}

// DueWork returns what the order's home must do now. Some work waits for a failed region, whose commits could make it wrong.
func (snap Snapshot) DueWork(nowMS int64) (work []Intent) {
	if snap.NeedsSale() && snap.Format >= ExtendedFormat {
		work = append(work, catchUp{known: *snap.outcome(snap.sale())})
	}
	for _, f := range snap.FollowUps() {
		known := snap.outcome(f.Operation)
		isLostPayment := f.Pay != nil && known.State == ""
		waitsForRegion := snap.FailedRegion != "" && (f.needsFullHistory() || snap.isReversalRefund(f.Operation) || isLostPayment)
		waitsForChannel := f.Release && snap.isClaimedForSale()
		if f.due(nowMS) && !waitsForRegion && !waitsForChannel {
			work = append(work, catchUp{known: *known})
		}
	}
	return work
}

// catchUp is the intent of a followUp.
type catchUp struct {
	withoutResult
	known outcome
}

func (c catchUp) accounts() []string { return c.known.Accounts() }

func (c catchUp) choose(r *Request) Action {
	switch {
	case c.known.State == payment.Paid:
		r.task = task{outcome: c.known, role: forFollowUp}
		return r.completeCommit()
	case c.known.Refund != nil:
		return r.submitRefund(c.known.Operation, "")
	}
	return r.submit(c.known.Operation, "")
}

// KeysToBind returns the work that rule 5 in stamp.go gives to any region. Only that region may know the keys.
func (a Account) KeysToBind() (work []Intent) {
	for _, missing := range a.missingReceipts() {
		work = append(work, bindKey{receipt: missing})
	}
	return work
}

type bindKey struct {
	withoutResult
	receipt Receipt
}

func (bindKey) accounts() []string { return nil }

func (b bindKey) choose(r *Request) Action { return r.writeNotes(Recording, b.receipt.asOperation()) }
