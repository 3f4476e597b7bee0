package payments

import "time"

// This file has the ledger's reservations and balance payments.

const reservationTime = 24 * time.Hour

type ledgerOrder struct {
	merchant *ledgerMerchant
	number   string

	// reservation is "", reserved, sold or released.
	reservation string
	reserved    int64
	expires     time.Time

	// charge is the balance payment, of which left is not refunded.
	charge   *balanceRequest
	left     int64
	reversal string
	// refusals has the idempotency keys of each refused request.
	refusals map[balanceRequest]map[string]bool

	// payment is the channel payment with this number. claim is the one that has paid the order or may still pay it.
	payment, claim *ledgerPayment
}

func (o *ledgerOrder) isTaken() bool { return o.charge != nil || o.claim != nil || o.reversal != "" }

func (o *ledgerOrder) refundKey(number string) [3]string {
	return [3]string{"refund", o.merchant.name + " " + o.number, number}
}

func (l *ledger) reserve(o *ledgerOrder, n int64) verdict {
	switch {
	case o.reservation != "":
		return acceptedIf(n == o.reserved)
	case n > l.stock.Free, o.claim != nil && !o.claim.buys(o):
		return refused
	}
	o.reservation = "reserved"
	o.reserved = n
	o.expires = l.now.Add(reservationTime)
	l.stock.Free -= n
	l.stock.Held += n
	if o.claim != nil && o.claim.isCharged {
		l.sell(o)
	}
	return accepted
}

func (l *ledger) sell(o *ledgerOrder) {
	if o.reservation == "reserved" {
		o.reservation = "sold"
		l.stock.Held -= o.reserved
		l.stock.Sold += o.reserved
	}
}

func (l *ledger) cancel(o *ledgerOrder) verdict {
	if o.reservation == "reserved" && o.claim == nil {
		o.reservation = "released"
		l.stock.Held -= o.reserved
		l.stock.Free += o.reserved
	}
	return acceptedIf(o.reservation == "released")
}

func (l *ledger) expire(o *ledgerOrder) {
	if !l.now.Before(o.expires) {
		l.cancel(o)
	}
}

type balanceRequest struct {
	buyer            *ledgerBuyer
	amount, articles int64
	paysReservation  bool
}

func (l *ledger) canPay(o *ledgerOrder, r balanceRequest) bool {
	hasGoods := r.articles <= l.stock.Free && (!r.paysReservation || o.reservation == "reserved")
	hasMoney := r.buyer.takes(o.merchant.currency) && r.buyer.canSpend(r.amount)
	return hasGoods && hasMoney && !o.merchant.isDisabled && r.amount <= l.challengeAbove
}

func (l *ledger) payFromBalance(o *ledgerOrder, r balanceRequest, key string) verdict {
	if r.paysReservation {
		l.expire(o)
	}
	switch {
	case key != "" && o.refusals[r][key]:
		return refused
	case o.isTaken():
		return acceptedIf(o.charge != nil && *o.charge == r && o.reversal == "")
	case key == "" && o.refusals[r] != nil:
		return refused
	case !l.canPay(o, r):
		if o.refusals[r] == nil {
			o.refusals[r] = map[string]bool{}
		}
		o.refusals[r][key] = true
		return refused
	case r.paysReservation:
		l.sell(o)
	}
	o.charge = &r
	o.left = r.amount
	l.stock.Free -= r.articles
	l.stock.Sold += r.articles
	l.creditBuyer(r.buyer, -r.amount)
	l.creditMerchant(o.merchant, l.today(), r.amount, o.merchant.feeOf("balance", r.amount))
	return accepted
}

func (l *ledger) refundToBalance(o *ledgerOrder, number string, amount int64) verdict {
	if o.charge == nil {
		return refused
	}
	return l.decideOnce(o.refundKey(number), amount, amount <= o.left, func() {
		o.left -= amount
		l.creditBuyer(o.charge.buyer, amount)
		l.creditMerchant(o.merchant, l.today(), -amount, 0)
	})
}

func (l *ledger) reverse(o *ledgerOrder, number string) verdict {
	switch _, isUsed := l.numbers[o.refundKey(number)]; {
	case o.reversal != "":
		return acceptedIf(number == o.reversal)
	case o.claim != nil, isUsed && o.left > 0:
		return refused
	case o.left > 0:
		l.refundToBalance(o, number, o.left)
	}
	o.reversal = number
	return accepted
}
