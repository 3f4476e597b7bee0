package core

import (
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// This file has the branches that a channel payment adds to its own transactions, so that both commit or neither does.
//
// A channel payment claims its order when it is created, and releases the claim if it ends unpaid. The order's home admits a claim
// or a balance payment, but not both. Only a failover can hide one from the other. If the channel then collects the order,
// the balance payment is a duplicate, and FollowUps refunds it.

const (
	branchOrderClaim    = "order/claim"
	branchOrderRelease  = "order/release"
	branchOrderCollect  = "order/collect"
	branchOrderReverse  = "order/reverse"
	branchBuyerTopUp    = "buyer/top-up"
	branchBuyerWithdraw = "buyer/withdraw"
)

// ChannelBranches are served from JoinedFormat on, by name.
var ChannelBranches = map[string]tcc{
	branchOrderClaim:    locking(Account.admitClaim, func(a *Account, _ Posting) { a.Claims++ }),
	branchOrderRelease:  locking(nil, func(a *Account, _ Posting) { a.Claims-- }),
	branchOrderCollect:  locking(nil, func(a *Account, _ Posting) { a.Collected++ }),
	branchOrderReverse:  locking(nil, func(a *Account, _ Posting) { a.Collected-- }),
	branchBuyerWithdraw: debit("insufficient_funds", func(a *Account, n int64) { a.Deposited -= n }),
	// The channel has the money, so this is never refused. GET /state lists a buyer who was closed meanwhile.
	branchBuyerTopUp: unchecked(credit(func(a *Account, n int64) { a.Deposited += n })),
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

func (a Account) admitClaim(Posting) error {
	switch {
	case a.Events.Any(IsPay):
		return errDuplicateOrder
	case a.reversal() != nil:
		return errReversed
	case a.Pending.Any(Event.competesWithChannels):
		return ErrBusy
	}
	return nil
}

// Stake is what a channel payment has changed in this service's accounts.
type Stake struct {
	Merchant, OrderNo  string
	Claimed, Collected bool
	// Credit is the part of a top-up that is in Buyer's balance.
	Buyer, Currency string
	Credit          int64
}

// StakeBranches returns the branches that change a payment's stake. They have no ids yet.
func StakeBranches(participant string, before, after Stake) (all []client.Branch) {
	add := func(name string, p Posting) { all = append(all, BranchCall{name, p}.AsBranch(participant, "")) }
	toggle := func(was, is bool, on, off string) {
		if was != is {
			add(map[bool]string{true: on, false: off}[is], Posting{Account: OrderID(after.Merchant, after.OrderNo)})
		}
	}
	toggle(before.Claimed, after.Claimed, branchOrderClaim, branchOrderRelease)
	toggle(before.Collected, after.Collected, branchOrderCollect, branchOrderReverse)
	switch buyer, change := AccountID(KindBuyer, "", after.Buyer), after.Credit-before.Credit; {
	case change > 0:
		add(branchBuyerTopUp, Posting{Account: buyer, Amount: change, Currency: after.Currency})
	case change < 0:
		add(branchBuyerWithdraw, Posting{Account: buyer, Amount: -change, Currency: after.Currency})
	}
	return all
}

// StakeRefusal returns the problem for which one of those branches aborted a transaction, or nil if a repeat may succeed.
func StakeRefusal(abort error) error {
	if reason, business := abortReason(abort.Error()); business {
		return reason.Problem("")
	}
	return nil
}
