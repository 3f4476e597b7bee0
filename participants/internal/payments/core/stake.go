package core

import (
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// This file has the branches that a channel payment adds to its own transactions, so that both commit or neither does.
//
// A channel payment claims its order when it is created, and releases the claim if it ends unpaid. The order's home admits one claim
// or a balance payment, but not both. Only a failover can hide one from the other. If the channel then collects the order,
// the balance payment is a duplicate, and FollowUps refunds it.
//
// A claim also keeps the order's reservation from being released. Once the order is collected, a follow-up sells the reserved stock.
// An open top-up counts in its buyer's Claims, so the buyer's home admits the top-up or the buyer's closing, but not both.

const (
	branchOrderClaim    = "order/claim"
	branchOrderRelease  = "order/release"
	branchOrderCollect  = "order/collect"
	branchOrderReverse  = "order/reverse"
	branchBuyerTopUp    = "buyer/top-up"
	branchBuyerWithdraw = "buyer/withdraw"
	// These two require ExtendedFormat.
	branchBuyerClaim   = "buyer/claim"
	branchBuyerRelease = "buyer/release"
	// This requires AuditedFormat.
	branchBuyerChargeBack = "buyer/charge-back"
)

// ChannelBranches are served from JoinedFormat on, by name.
var ChannelBranches = map[string]tcc{
	branchOrderClaim:    locking(Account.admitClaim, func(a *Account, p Posting) { a.addClaims(p, 1) }),
	branchOrderRelease:  locking(nil, func(a *Account, p Posting) { a.addClaims(p, -1) }),
	branchOrderCollect:  locking(nil, func(a *Account, _ Posting) { a.Collected++ }),
	branchOrderReverse:  locking(nil, func(a *Account, _ Posting) { a.Collected-- }),
	branchBuyerClaim:    locking(Account.usable, func(a *Account, _ Posting) { a.Claims++ }),
	branchBuyerRelease:  locking(nil, func(a *Account, _ Posting) { a.Claims-- }),
	branchBuyerWithdraw: debit("insufficient_funds", func(a *Account, n int64) { a.Deposited -= n }),
	// The channel has the money, so this is never refused. GET /state lists a buyer who was closed meanwhile.
	branchBuyerTopUp:      unchecked(credit(func(a *Account, n int64) { a.Deposited += n })),
	branchBuyerChargeBack: chargeBack(),
}

// chargeBack debits a buyer whatever its funds and status, because the channel has already taken the money back.
func chargeBack() tcc {
	b := debit("", func(a *Account, n int64) {
		a.Deposited -= n
		a.ChargedBack += n
	})
	b.Check = func(a Account, p Posting) error {
		if opened := a.Opening(); opened == nil || opened.Currency != p.Currency {
			return notOpen(p.Account)
		}
		return nil
	}
	return b
}

func (a *Account) addClaims(p Posting, n int64) {
	a.Claims += n
	if p.Unrelated {
		a.Unrelated += n
	}
}

// isClaimedForSale reports whether a channel payment has paid the order's reservation, or may still pay it.
func (a Account) isClaimedForSale() bool { return a.Claims > a.Unrelated }

// HasReservation is false once the reservation is released.
func (a Account) HasReservation() bool {
	state := a.reservationState()
	return state != "" && state != released
}

// branchNamed returns one of Branches or ChannelBranches.
func branchNamed(name string) tcc {
	if b, found := Branches[name]; found {
		return b
	}
	return ChannelBranches[name]
}

// locking returns a branch without an amount. It counts in Holds until its transaction is decided.
func locking(check func(Account, Posting) error, post func(*Account, Posting)) tcc {
	return tcc{
		Effect: func(p Posting) branch.Held { return branch.Held{Account: p.Account} },
		Check:  check,
		Try:    func(a *Account, _ Posting) { a.Holds++ },
		Cancel: func(a *Account, _ Posting) { a.Holds-- },
		Confirm: func(a *Account, p Posting) {
			a.Holds--
			post(a, p)
		},
	}
}

func unchecked(b tcc) tcc {
	b.Check = nil
	return b
}

func (op Operation) competesWithChannels() bool { return op.Pay != nil || op.Reverse != nil }

func (a Account) admitClaim(p Posting) error {
	switch {
	case a.Events.Any(IsPay):
		return errDuplicateOrder
	case a.reversal() != nil:
		return errReversed
	case a.Holds > 0, a.Pending.Any(func(e Event) bool { return e.competesWithChannels() || e.Release || e.Reserve != nil }):
		return ErrBusy
	case a.Claims > 0:
		return errDuplicateOrder
	case p.Unrelated && a.HasReservation():
		return ErrOrderReserved
	case p.Reservation && a.reservationState() != reserved:
		return Refusal("order_gone")
	}
	return nil
}

// endsReservation reports whether the operation exists only to end a reservation.
func (op Operation) endsReservation() bool { return op.Release || op.Sell }

// NeedsSale reports whether a channel has collected the order, and its reserved stock is still to be sold.
// A balance payment of the reservation does not count: it is then a duplicate, whose refund returns its stock.
//
// The index does not show this, because the rows of older releases would look altered. The order is due when its reservation expires.
func (a Account) NeedsSale() bool {
	return a.Collected > 0 && a.Unrelated == 0 && a.reservation().Reserve != nil && !a.Events.Any(Event.endsReservation)
}

func (a Account) sale() Operation {
	e := a.reservation()
	return Operation{Account: e.Account, Sell: true, Reserved: e.Reserve.Items}
}

// visibleReservationState is reservationState with the channel payments.
func (a Account) visibleReservationState() string {
	switch state := a.reservationState(); {
	case a.NeedsSale():
		return sold
	case state == reserved && a.isClaimedForSale():
		return paying
	default:
		return state
	}
}

// Stake is what a channel payment has changed in this service's accounts.
type Stake struct {
	Merchant, OrderNo  string
	Claimed, Collected bool
	// Reservation means that the payment names the order's reservation, which must be open when it claims the order.
	Reservation bool
	// OtherOrder is the account of that reservation if it has another order number. The payment then claims both orders.
	OtherOrder string
	// Unrelated means that the payment must not sell a reservation with its own number.
	Unrelated bool
	// MayOverdraw lets a lower Credit leave the buyer in debt.
	MayOverdraw bool
	// ClaimsBuyer means that a top-up may still credit Buyer.
	ClaimsBuyer bool
	// Credit is the part of a top-up that is in Buyer's balance.
	Buyer, Currency string
	Credit          int64
}

// StakeBranches returns the branches that change a payment's stake. They have no ids yet.
func StakeBranches(participant string, before, after Stake) (all []client.Branch) {
	add := func(name string, p Posting) { all = append(all, BranchCall{name, p}.AsBranch(participant, "")) }
	toggle := func(was, is bool, on, off string, p Posting) {
		if was != is {
			add(map[bool]string{true: on, false: off}[is], p)
		}
	}
	order, buyer := OrderID(after.Merchant, after.OrderNo), AccountID(KindBuyer, "", after.Buyer)
	isNew := before == Stake{}
	toggle(before.Claimed, after.Claimed, branchOrderClaim, branchOrderRelease, Posting{Account: order, Reservation: after.Reservation && isNew && !after.Unrelated, Unrelated: after.Unrelated})
	if after.OtherOrder != "" {
		toggle(before.Claimed, after.Claimed, branchOrderClaim, branchOrderRelease, Posting{Account: after.OtherOrder, Reservation: isNew})
		toggle(before.Collected, after.Collected, branchOrderCollect, branchOrderReverse, Posting{Account: after.OtherOrder})
	}
	toggle(before.Collected, after.Collected, branchOrderCollect, branchOrderReverse, Posting{Account: order})
	toggle(before.ClaimsBuyer, after.ClaimsBuyer, branchBuyerClaim, branchBuyerRelease, Posting{Account: buyer})
	switch change := after.Credit - before.Credit; {
	case change > 0:
		add(branchBuyerTopUp, Posting{Account: buyer, Amount: change, Currency: after.Currency})
	case change < 0 && after.MayOverdraw:
		add(branchBuyerChargeBack, Posting{Account: buyer, Amount: -change, Currency: after.Currency})
	case change < 0:
		add(branchBuyerWithdraw, Posting{Account: buyer, Amount: -change, Currency: after.Currency})
	}
	return all
}

// StakeRefusal returns the problem for which one of those branches aborted a transaction, or nil if a repeat may succeed.
func StakeRefusal(tx client.State) error {
	if reason, business := abortReason(tx); business {
		return reason.Problem("")
	}
	return nil
}
