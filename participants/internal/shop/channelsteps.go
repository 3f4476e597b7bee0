package shop

import (
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file has the branches that a channel payment adds to its own transactions, so that both commit or neither does.
//
// A channel payment claims its order when it is created, and releases the claim if it ends unpaid. The order's home admits a claim
// or a balance payment, but not both. Only a failover can hide one from the other. If the channel then collects the order,
// the balance payment is a duplicate, and followUps refunds it.

const (
	branchOrderClaim    = "order/claim"
	branchOrderRelease  = "order/release"
	branchOrderCollect  = "order/collect"
	branchOrderReverse  = "order/reverse"
	branchBuyerTopUp    = "buyer/top-up"
	branchBuyerWithdraw = "buyer/withdraw"
)

var channelBranches = map[string]tcc{
	branchOrderClaim:    locking(account.admitClaim, func(a *account, _ posting) { a.Claims++ }),
	branchOrderRelease:  locking(nil, func(a *account, _ posting) { a.Claims-- }),
	branchOrderCollect:  locking(nil, func(a *account, _ posting) { a.Collected++ }),
	branchOrderReverse:  locking(nil, func(a *account, _ posting) { a.Collected-- }),
	branchBuyerWithdraw: debit("insufficient_funds", func(a *account, n int64) { a.Deposited -= n }),
	// The channel has the money, so this is never refused. GET /state lists a buyer who was closed meanwhile.
	branchBuyerTopUp: unchecked(credit(func(a *account, n int64) { a.Deposited += n })),
}

// locking returns a branch without an amount. It counts in Holds until its transaction is decided.
func locking(check func(account, posting) error, post func(*account, posting)) tcc {
	return tcc{
		Effect: func(p posting) branch.Held { return branch.Held{Account: p.Account} },
		Check:  check,
		Try:    func(a *account, _ posting) { a.Holds++ },
		Cancel: func(a *account, _ posting) { a.Holds-- },
		Confirm: func(a *account, p posting) {
			a.Holds--
			post(a, p)
		},
	}
}

func unchecked(b tcc) tcc {
	b.Check = nil
	return b
}

func (op operation) competesWithChannels() bool { return op.Pay != nil || op.Reverse != nil }

func (a account) admitClaim(posting) error {
	switch {
	case a.Events.any(isPay):
		return errDuplicateOrder
	case a.reversal() != nil:
		return errReversed
	case a.Pending.any(event.competesWithChannels):
		return errBusy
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

// Branches returns the branches that change a payment's stake. They have no ids yet.
func (s *Service) Branches(before, after Stake) (all []client.Branch) {
	add := func(name string, p posting) { all = append(all, step{name, p}.asBranch(s.name, "")) }
	toggle := func(was, is bool, on, off string) {
		if was != is {
			add(map[bool]string{true: on, false: off}[is], posting{Account: orderID(after.Merchant, after.OrderNo)})
		}
	}
	toggle(before.Claimed, after.Claimed, branchOrderClaim, branchOrderRelease)
	toggle(before.Collected, after.Collected, branchOrderCollect, branchOrderReverse)
	switch buyer, change := accountID(kindBuyer, "", after.Buyer), after.Credit-before.Credit; {
	case change > 0:
		add(branchBuyerTopUp, posting{Account: buyer, Amount: change, Currency: after.Currency})
	case change < 0:
		add(branchBuyerWithdraw, posting{Account: buyer, Amount: -change, Currency: after.Currency})
	}
	return all
}

// Refusal returns the problem for which one of those branches aborted a transaction, or nil if a repeat may succeed.
func Refusal(abort error) error {
	if reason, business := abortReason(abort.Error()); business {
		return asProblem(reason, "")
	}
	return nil
}

// CheckTopUp returns a problem unless a buyer can receive an amount now.
func (s *Service) CheckTopUp(ctx context.Context, buyer, currency string, amount int64) error {
	if err := checkID("top_up", buyer); err != nil {
		return err
	}
	_, err := run[any](ctx, &pass{service: s}, TopUp{Buyer: buyer, Currency: currency, Amount: amount})
	err = asProblem(err, "")
	if problem, ok := errors.AsType[*payment.Problem](err); ok && problem.Field == "buyer" {
		problem.Field = "top_up"
	}
	return err
}
