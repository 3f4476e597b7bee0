package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file has what the exploration requires of every world.

const (
	openingBalance = 1000
	openingStock   = 10
	price          = 600
	reversalNumber = "v"
)

// verdict is what a client has learned from a pass.
type verdict int

const (
	open verdict = iota // It must repeat the request.
	succeeded
	refused
)

func verdictOf(end Finish) verdict {
	var state string
	switch result := end.Result.(type) {
	case *payment.Payment:
		state = string(result.State)
	case *payment.Refund:
		state = string(result.State)
	case *payment.Reversal:
		state = result.State
	}
	switch {
	case errors.Is(end.Err, ErrBusy), Retryable(end.Err), state == string(payment.Processing):
		return open
	case errors.Is(end.Err, ErrNotPaid): // The order may be paid later, and the same request then succeeds.
		return open
	case end.Err != nil, state == string(payment.Refused):
		return refused
	}
	return succeeded
}

// checkAlways requires that no request has two transactions with postings.
func (e *explorer) checkAlways(w *world) {
	for i, tx := range w.transactions {
		for _, other := range w.transactions[:i] {
			if tx.posted != 0 && other.posted != 0 && tx.request == other.request && tx.op.PostsElsewhere() {
				e.violate("a request counts twice: %s, and %s", move{"posted", other.body}, move{"posted", tx.body})
			}
		}
	}
}

// checkSubmission requires that a new refund returns money that was taken. A pass that began before the failover cannot know.
func (e *explorer) checkSubmission(w *world, c clientState) {
	b := c.at.body
	if b.op.Refund == nil || w.find(b.gid) != nil || !strings.HasSuffix(b.gid, "-0") || w.stage != healthy && !c.sawFailover {
		return
	}
	if charge := w.find(b.op.Refund.Charge); charge.posted.has(0) && !charge.posted.has(debitStep) {
		e.violate("a refund starts although its payment's debit is not posted")
	}
}

// dueWork is the first follow-up of an order, as the service's background job would choose it.
type dueWork struct {
	withoutResult
	order string
}

func (d dueWork) accounts() []string { return []string{d.order} }

func (d dueWork) choose(r *Request) Action {
	order := r.View[d.order]
	work := append(order.KeysToBind(), order.DueWork(r.nowMS)...)
	if len(work) == 0 {
		return r.succeed("nothing is due")
	}
	r.intent = work[0]
	return r.read(Choosing, r.intent.accounts()...)
}

// checkAtRest lets the clients repeat every request and the follow-ups run, as the runbooks say. It then checks answers and money.
func (e *explorer) checkAtRest(w *world) {
	const rounds = 4
	for round := 1; round <= rounds; round++ {
		isLast := round == rounds
		for i, intent := range e.before {
			e.runAlone(w, e.start(fmt.Sprint("before ", i), intent, 1))
		}
		for client, requests := range e.clients {
			for n := range requests {
				if end := e.runAlone(w, e.startOf(client, n)); isLast && !w.needsAnOperator() {
					e.checkAnswer(w, client, n, end)
				}
			}
		}
		for _, id := range e.ids {
			if !strings.HasPrefix(id, KindOrder) {
				continue
			}
			if end := e.runAlone(w, e.start(id, dueWork{order: id}, e.nowMS+2)); isLast && end.Result == nil && !w.needsAnOperator() {
				e.violate("the follow-ups of %s do not end: %v", id, end.Err)
			}
		}
	}
	e.checkAlways(w)
	paid := int64(price)
	for _, intent := range e.before {
		if earlier, isPayment := intent.(Pay); isPayment {
			paid = earlier.Amount
		}
	}
	if received := e.state(w, AccountID(KindBuyer, "", "ann")).Received; received > paid && w.policy == block {
		e.violate("the buyer has received %d for a payment of %d", received, paid)
	}
	if w.needsAnOperator() {
		e.followRunbook(w)
		e.checkAlways(w)
	} else {
		e.checkAccounts(w)
	}
	e.checkConservation(w)
}

// followRunbook takes the operator's steps for the cases of needsAnOperator. Stock is corrected by a deposit, which moves no money.
func (e *explorer) followRunbook(w *world) {
	for i := range w.transactions {
		if tx := &w.transactions[i]; tx.phase == aborting && !tx.postsOnlyStock() { // region divergence post
			e.commit(w, tx)
		}
	}
	for _, tx := range slices.Clone(w.transactions) {
		if tx.op.Refund != nil && tx.isPartlyPosted() {
			e.runAlone(w, e.start("listed "+tx.gid, Refund{Account: tx.op.Account, RefundRequest: tx.op.Refund.RefundRequest}, 2))
		}
	}
}

// needsAnOperator reports whether a region has lost its disks in one of the ways that a repeat cannot repair.
// docs/regional-durability.md lists them. Even then, no request may count twice.
func (w *world) needsAnOperator() bool {
	return w.disksLost && slices.ContainsFunc(w.transactions, func(tx transaction) bool {
		switch {
		case tx.phase == aborting:
			return true
		case tx.isPartlyPosted() && tx.postsOnlyStock():
			return !w.hasRefundOf(tx.gid)
		case tx.op.Refund == nil || tx.posted == 0:
			return false
		}
		hasOtherAmountNow := tx.op.Refund.RefundNo == reversalNumber && slices.ContainsFunc(w.transactions, isAbortedRefund)
		return tx.isPartlyPosted() && hasOtherAmountNow
	})
}

func isAbortedRefund(tx transaction) bool { return tx.op.Refund != nil && tx.phase == aborted }

func (w *world) hasRefundOf(gid string) bool {
	return slices.ContainsFunc(w.transactions, func(tx transaction) bool { return tx.op.Refund != nil && tx.op.Refund.Charge == gid && tx.posted != 0 })
}

// hasRepeatedLostPayment reports whether a payment has passed the limits because its refund had survived it.
func (w *world) hasRepeatedLostPayment() bool {
	return w.disksLost && slices.ContainsFunc(w.transactions, func(tx transaction) bool { return tx.op.Pay != nil && tx.posted != 0 && tx.steps[0].Lost })
}

func (tx *transaction) postsOnlyStock() bool {
	for i, s := range tx.steps {
		if tx.posted.has(i) && !strings.HasPrefix(s.Account, KindArticle) {
			return false
		}
	}
	return true
}

func (e *explorer) checkAnswer(w *world, client, n int, end Finish) {
	name, bit, final := fmt.Sprintf("request %d of client %d", n+1, client+1), uint16(1)<<requestNumber(client, n), verdictOf(end)
	var gid string
	switch result := end.Result.(type) {
	case *payment.Payment:
		gid = result.Gid
	case *payment.Refund:
		gid = result.Gid
	}
	tx := w.find(gid)
	isPosted := tx != nil && tx.posted != 0
	withdrawal, isWithdrawal := e.clients[client][n].(Withdrawal)
	if isWithdrawal {
		isPosted = slices.ContainsFunc(w.transactions, func(tx transaction) bool {
			return tx.op.Withdraw != nil && *tx.op.Withdraw == withdrawal && tx.posted != 0
		})
	}
	switch {
	case isWithdrawal && (w.toldPaid&bit != 0 && !isPosted || w.toldRefused&bit != 0 && isPosted || isPosted != (final == succeeded)):
		e.violate("%s is a withdrawal whose answers do not match its posting (%t)", name, isPosted)
	case final == open && !errors.Is(end.Err, ErrNotPaid):
		e.violate("%s never gets an outcome: %v %s", name, end.Err, Encode(end.Result))
	case gid != "" && isPosted != (final == succeeded):
		e.violate("%s is answered with %s, but posted is %t", name, Encode(end.Result), isPosted)
	case w.toldPaid&bit != 0 && final != succeeded && !w.disksLost:
		e.violate("%s had succeeded, and its repeat gets %v %s", name, end.Err, Encode(end.Result))
	case w.toldRefused&bit != 0 && final == succeeded && gid != "" && w.stage == healthy:
		e.violate("%s was refused, and its repeat gets %s", name, Encode(end.Result))
	}
}

func (e *explorer) checkConservation(w *world) {
	var deposited, gained int64
	for _, tx := range w.transactions {
		if tx.op.Deposit != nil && tx.posted != 0 {
			deposited += tx.op.Deposit.Amount
		}
		if tx.op.Withdraw != nil && tx.op.Withdraw.To == "" && tx.posted != 0 {
			deposited -= tx.op.Withdraw.Amount
		}
	}
	for _, id := range e.ids {
		if kind, _, _ := SplitID(id); kind == KindBuyer || kind == KindMerchant {
			gained += e.state(w, id).Available() - e.opened(id).Available()
		}
	}
	if gained != deposited {
		e.violate("money is not conserved: the accounts have gained %d, and %d was deposited", gained, deposited)
	}
}

func (e *explorer) checkAccounts(w *world) {
	for _, tx := range w.transactions {
		if tx.isPartlyPosted() && tx.op.PostsElsewhere() {
			e.violate("%s", move{"only some branches are posted", tx.body})
		}
	}
	// Under allow and limit, each region keeps the limits by itself. The operator has accepted that their sum may not.
	keepsLimits := w.stage == healthy || w.policy == block
	for _, id := range e.ids {
		a := e.state(w, id)
		switch kind, _, _ := SplitID(id); {
		case a.Holds != 0 || a.Held != 0 || a.Incoming != 0 || len(a.Pending) > 0:
			e.violate("%s keeps a hold: %s", id, Encode(a.Account))
		case keepsLimits && a.Available() < 0 && !w.hasRepeatedLostPayment(), a.Reserved < 0:
			e.violate("%s is overdrawn: %s", id, Encode(a.Account))
		case kind == KindOrder:
			e.checkOrder(a.Account, keepsLimits)
		}
	}
}

func (e *explorer) checkOrder(order Account, keepsLimits bool) {
	if len(order.RefundsWithoutPayment()) > 0 {
		e.violate("an order has a refund without its payment")
	}
	charges := 0
	for _, charge := range order.Events.Where(IsPay) {
		switch left := order.Refundable(charge); {
		case left > 0 && order.reversal() != nil && order.refundNumbered(reversalNumber) == nil: // Otherwise, the reversal's answer names the rest.
			e.violate("a reversed order keeps %d", left)
		case left > 0:
			charges++
		case left < 0 && keepsLimits:
			e.violate("the refunds exceed the payment by %d", -left)
		}
	}
	if charges > 1 {
		e.violate("an order keeps %d charges", charges)
	}
}
