package payments

import (
	"cmp"
	"slices"
)

// This file has the ledger's channel payments and their corrections.

// declinedRefund is the amount that the fake channels do not refund.
const declinedRefund = 13

type channelRequest struct {
	order, reservation        *ledgerOrder
	topUp                     *ledgerBuyer
	method, currency          string
	amount                    int64
	isDeclined, capturesLater bool
}

// buys reports whether the payment is for an order's goods.
func (r channelRequest) buys(o *ledgerOrder) bool {
	return r.topUp == nil && o == cmp.Or(r.reservation, r.order)
}

type ledgerPayment struct {
	channelRequest
	rate, fee, adjustedFee int64
	// state is challenged, authorized, awaiting_payer, paid or failed. Corrections change isCharged instead.
	state                             string
	hasAttempt, isCharged, isAdjusted bool
	// kept is what the channel has collected and not returned.
	kept, refunded int64
	refunds        map[string]*statementLine
	// lines starts with the sale's, if it has one. withoutCase has the amounts of the adjustments that name no case.
	lines       []*statementLine
	withoutCase []int64
}

// differing returns the compared lines that differ, and that nothing has been posted for. takenBack is what was debited for no line.
func (p *ledgerPayment) differing() (lines []*statementLine, takenBack int64) {
	for _, line := range p.lines {
		if line.hasCase && (line.ending == "" || line.ending == "close") {
			lines = append(lines, line)
		}
	}
	for _, amount := range p.withoutCase {
		if i := slices.IndexFunc(lines, func(line *statementLine) bool { return line.listed-line.recorded == amount }); i >= 0 {
			lines = slices.Delete(lines, i, i+1)
		} else {
			takenBack -= amount
		}
	}
	return lines, takenBack
}

// unconfirmed returns what the open cases would take back: a sale that is not listed, and the rest.
func (p *ledgerPayment) unconfirmed() (unlisted, disputed int64) {
	lines, _ := p.differing()
	for _, line := range lines {
		switch missing := max(0, line.recorded-line.listed); {
		case line.ending != "":
		case line.refund == 0 && line.listed == 0:
			unlisted += missing
		default:
			disputed += missing
		}
	}
	return unlisted, disputed
}

func (p *ledgerPayment) refundable() int64 {
	_, disputed := p.unconfirmed()
	return p.kept - disputed
}

// withheld is in the merchant's currency.
func (p *ledgerPayment) withheld() int64 {
	unlisted, disputed := p.unconfirmed()
	if unlisted > 0 {
		return max(0, scaled(unlisted+disputed, p.rate)-p.fee)
	}
	return scaled(disputed, p.rate)
}

func (p *ledgerPayment) mostCredit() int64 {
	_, takenBack := p.differing()
	return max(0, p.amount-p.kept-p.refunded, takenBack)
}

func (p *ledgerPayment) isOpen() bool { return p.state != "paid" && p.state != "failed" }

func (p *ledgerPayment) isCollected() bool {
	isUnlisted := len(p.lines) > 0 && p.lines[0].hasCase && p.lines[0].listed == 0
	return p.isCharged && !isUnlisted || p.kept+p.refunded > 0
}

func (p *ledgerPayment) verdict() verdict {
	if p.isOpen() {
		return pending
	}
	return acceptedIf(p.state == "paid" && p.isCollected())
}

func (p *ledgerPayment) canClaim() bool {
	hasOtherGoods := !p.buys(p.order) && (p.order.reservation == "reserved" || p.order.reservation == "sold")
	return !hasOtherGoods && !p.order.isTaken() && !cmp.Or(p.reservation, p.order).isTaken()
}

func (p *ledgerPayment) setClaim(claim *ledgerPayment) {
	p.order.claim = claim
	cmp.Or(p.reservation, p.order).claim = claim
}

func (p *ledgerPayment) fail() {
	p.state = "failed"
	p.setClaim(nil)
}

// statementLine is a payment, or its refund with that position from 1 on.
type statementLine struct {
	payment *ledgerPayment
	refund  int
	day     string
	unix    int64
	// amount is negative for a refund. recorded is 0 if it has failed, and listed is 0 if the statement lacks it.
	amount, recorded, listed int64
	hasCase                  bool
	// ending is the action that has ended the case.
	ending string
}

func (line *statementLine) differs() bool {
	lines, _ := line.payment.differing()
	return slices.Contains(lines, line)
}

func (l *ledger) addLine(p *ledgerPayment, refund int, amount int64, hasMoved bool) *statementLine {
	line := &statementLine{payment: p, refund: refund, day: l.today(), unix: l.now.Unix(), amount: amount}
	l.lines = append(l.lines, line)
	p.lines = append(p.lines, line)
	if hasMoved {
		line.recorded = amount
		line.listed = amount
		l.postLine(line, 1)
	}
	if hasMoved && p.topUp == nil {
		p.order.merchant.uncompared[line.day] = true
	}
	return line
}

// postLine undoes the line with the sign -1.
func (l *ledger) postLine(line *statementLine, sign int64) {
	p := line.payment
	if line.refund > 0 {
		p.refunded -= sign * line.amount
		l.collect(p, line.day, sign*line.amount, 0)
		return
	}
	l.collect(p, line.day, sign*line.amount, sign*p.fee)
	if p.isCharged = sign > 0; !p.isCharged {
		p.setClaim(nil)
		return
	}
	p.setClaim(p)
	if p.topUp == nil {
		l.sell(cmp.Or(p.reservation, p.order))
	}
}

// collect changes what the channel has of a payment. The total that was returned is rounded, not each part.
func (l *ledger) collect(p *ledgerPayment, day string, amount, fee int64) {
	returned := p.amount - p.kept
	p.kept += amount
	l.post("channels", p.currency, amount)
	if p.topUp != nil {
		l.creditBuyer(p.topUp, amount)
		return
	}
	gross := scaled(returned, p.rate) - scaled(returned-amount, p.rate)
	l.post("exchange", p.currency, -amount)
	l.post("exchange", p.order.merchant.currency, gross)
	l.creditMerchant(p.order.merchant, day, gross, fee)
}

func (l *ledger) payByChannel(r channelRequest) verdict {
	m := r.order.merchant
	p := &ledgerPayment{channelRequest: r, rate: l.rate(r.currency, m.currency), state: "challenged", refunds: map[string]*statementLine{}}
	switch earlier := r.order.payment; {
	case earlier != nil && earlier.channelRequest == r:
		return earlier.verdict()
	case earlier != nil, m.isDisabled, !p.canClaim(), r.method == "wechat" && r.currency != "CNY",
		r.topUp != nil && !r.topUp.takes(r.currency), r.reservation != nil && r.reservation.reservation != "reserved":
		return refused
	}
	p.fee = m.feeOf(r.method, scaled(r.amount, p.rate))
	p.order.payment = p
	p.setClaim(p)
	if r.amount <= l.challengeAbove {
		return l.proceed(p)
	}
	return pending
}

// proceed is an open payment's passed challenge, its capture, or the scan of its code.
func (l *ledger) proceed(p *ledgerPayment) verdict {
	switch {
	case p.order.merchant.isDisabled && p.state != "awaiting_payer":
		return refused
	case p.isDeclined:
		p.fail()
		l.addLine(p, 0, p.amount, false)
	case !p.hasAttempt && p.method == "wechat":
		p.state = "awaiting_payer"
	case !p.hasAttempt && p.capturesLater:
		p.state = "authorized"
	default:
		p.state = "paid"
		l.addLine(p, 0, p.amount, true)
	}
	p.hasAttempt = true
	return p.verdict()
}

func (p *ledgerPayment) close() verdict {
	if p.isOpen() {
		p.fail()
	}
	return acceptedIf(p.state == "failed" && !p.isCollected())
}

func (l *ledger) refundByChannel(p *ledgerPayment, number string, amount int64, byOperator bool) verdict {
	switch earlier := p.refunds[number]; {
	case p.topUp != nil && !byOperator:
		return refused
	case earlier != nil:
		return acceptedIf(earlier.recorded == -amount && earlier.ending != "reverse")
	case amount > p.refundable(), p.topUp != nil && !p.topUp.canSpend(amount):
		return refused
	}
	p.refunds[number] = l.addLine(p, len(p.refunds)+1, -amount, amount != declinedRefund)
	return acceptedIf(amount != declinedRefund)
}

func (l *ledger) endCase(line *statementLine, action string) verdict {
	switch p, isRefund := line.payment, line.refund > 0; {
	case line.ending != "":
		return acceptedIf(action == line.ending)
	case !line.differs():
		return refused
	case action == "close":
	case action == "book" && line.recorded == 0 && !p.isAdjusted && (isRefund || p.canClaim()):
		l.postLine(line, 1)
	case action == "reverse" && line.listed == 0 && !p.isAdjusted && (isRefund || p.refunded == 0):
		l.postLine(line, -1)
	default:
		return refused
	}
	line.ending = action
	return accepted
}

// adjustmentRequest concerns a payment, a merchant, a buyer, or else the platform. Only a payment's can have a line.
type adjustmentRequest struct {
	number, currency string
	payment          *ledgerPayment
	line             *statementLine
	merchant         *ledgerMerchant
	buyer            *ledgerBuyer
	amount, fee      int64
	isFromChannel    bool
}

func (r adjustmentRequest) isPossible() bool {
	switch p := r.payment; {
	case r.line != nil && !r.line.differs(), r.line == nil && p != nil && r.amount > p.mostCredit():
		return false
	case p != nil && r.fee < 0 && p.order.merchant.fees+r.fee < 0, r.merchant != nil && r.fee < 0 && r.merchant.fees+r.fee < 0:
		return false
	case r.line != nil && r.amount != r.line.listed-r.line.recorded:
		return false
	case p != nil && r.fee+p.adjustedFee < 0 && (!p.isCharged || r.fee+p.adjustedFee+p.fee < 0):
		return false
	case p != nil:
		return !p.isOpen() && p.hasAttempt && p.kept+p.refunded+r.amount >= 0 && (r.fee == 0 || p.topUp == nil)
	case r.buyer != nil:
		return r.buyer.takes(r.currency) && r.fee == 0
	}
	return r.merchant != nil || r.isFromChannel && r.fee == 0
}

func (l *ledger) adjust(r adjustmentRequest) verdict {
	key := [3]string{"adjustment", "", r.number}
	if first, isUsed := l.numbers[key]; isUsed || !r.isPossible() {
		return first.repeat(r)
	}
	l.numbers[key] = usedNumber{r, accepted}
	day := l.today()
	if r.line != nil {
		r.line.ending = "adjust"
		day = r.line.day
	}
	switch {
	case r.payment != nil:
		if r.line == nil {
			r.payment.withoutCase = append(r.payment.withoutCase, r.amount)
		}
		r.payment.isAdjusted = true
		r.payment.adjustedFee += r.fee
		l.collect(r.payment, day, r.amount, r.fee)
		return accepted
	case r.merchant != nil:
		gross := scaled(r.amount, l.rate(r.currency, r.merchant.currency))
		l.post("exchange", r.currency, -r.amount)
		l.post("exchange", r.merchant.currency, gross)
		l.creditMerchant(r.merchant, day, gross, r.fee)
	case r.buyer != nil:
		l.creditBuyer(r.buyer, r.amount)
	default:
		l.post("adjustments", r.currency, r.amount)
	}
	if r.isFromChannel {
		l.post("channels", r.currency, r.amount)
	} else {
		l.post("adjustments", r.currency, -r.amount)
	}
	return accepted
}
