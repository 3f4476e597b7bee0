package core

import (
	"cmp"
	"math"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// Branch names are stored with every transaction.
const (
	BranchLog            = "log"
	branchDeposit        = "deposit"
	branchBuyerPay       = "buyer/pay"
	BranchBuyerRefund    = "buyer/refund"
	BranchBuyerRevoke    = "buyer/revoke"
	branchStockReturn    = "stock/return"
	branchMerchantIncome = "merchant/income"
	branchMerchantRefund = "merchant/refund"
	branchStockSell      = "stock/sell"
	branchStockReserve   = "stock/reserve"
	branchStockCollect   = "stock/collect"
	branchStockRelease   = "stock/release"
	branchStockRetake    = "stock/retake"
)

const (
	minorUnitsPerPoint = 100
	// maxFunds keeps an account's counters far from overflow.
	maxFunds = math.MaxInt64 / 4
)

type tcc = replicated.Branch[Account, Posting]

// Branches are the branches of every data format, by name.
var Branches = map[string]tcc{
	BranchLog: {
		Effect: func(p Posting) branch.Held {
			if p.Event == nil {
				return branch.Held{} // The SDK rejects a call without an account.
			}
			// These depend on the order's full history, so the at-risk policy applies to them.
			return branch.Held{Account: p.Account, Debit: p.Event.MovesMoney() || p.Event.Release}
		},
		Check: func(a Account, p Posting) error {
			if p.Event.Attempt < a.firstAttempt(p.Event.Operation) {
				return ErrBusy
			}
			if a.hasRefundOf(*p.Event) {
				return a.mustWait(p.Event.Operation)
			}
			if op := p.Event.Operation; p.Lost && op.Refund != nil {
				return cmp.Or(a.creditedConflict(op), a.mustWait(op))
			}
			if err := a.admit(p.Event.Operation); err != nil || p.Event.Denied == "" {
				return err
			}
			return p.Event.Denied
		},
		Try:    func(a *Account, p Posting) { a.Pending = a.Pending.With(*p.Event) },
		Cancel: func(a *Account, p Posting) { a.Pending = a.Pending.without(p.Event.Gid) },
		// A repeat after a failover has another stamp or author. Other tries wait only for the operation.
		Covers: func(held, repeat Posting) bool { return Digest(held.Event.Operation) == Digest(repeat.Event.Operation) },
		Confirm: func(a *Account, p Posting) {
			a.Pending, a.Events = a.Pending.without(p.Event.Gid), a.Events.With(*p.Event)
			a.Events.eraseStamps()
		},
	},
	branchBuyerPay: debit("insufficient_funds", func(a *Account, n int64) {
		a.Spent += n
		a.Points += n / minorUnitsPerPoint
	}),
	branchMerchantRefund: debit("", func(a *Account, n int64) { a.Spent += n }), // The order limits its refunds.
	branchStockSell:      debit("stock_gone", func(a *Account, n int64) { a.Spent += n }),
	branchStockReserve:   debit("stock_gone", func(a *Account, n int64) { a.Reserved += n }),
	branchDeposit:        credit(func(a *Account, n int64) { a.Deposited += n }),
	BranchBuyerRefund:    credit(func(a *Account, n int64) { a.Received += n }),
	branchMerchantIncome: credit(func(a *Account, n int64) { a.Received += n }),
	// The order's log ensures that a reservation ends once, so these two need no limit of their own.
	branchStockCollect: credit(func(a *Account, n int64) { a.Reserved -= n; a.Spent += n }),
	branchStockRelease: credit(func(a *Account, n int64) { a.Reserved -= n }),
	branchStockRetake:  debit("", func(a *Account, n int64) { a.Reserved += n }),
	// These two undo a duplicate payment.
	branchStockReturn: credit(func(a *Account, n int64) { a.Spent -= n }),
	BranchBuyerRevoke: takingPoints(credit(func(a *Account, n int64) { a.Received += n })),
}

// takingPoints makes a branch also take back the posting's points.
func takingPoints(b tcc) tcc {
	confirm := b.Confirm
	b.Confirm = func(a *Account, p Posting) { confirm(a, p); a.Points -= p.Points }
	return b
}

// debit holds an amount, or refuses with shortage. Without a shortage reason it has no limit.
func debit(shortage Refusal, post func(a *Account, amount int64)) tcc {
	return holding(true, func(a *Account) *int64 { return &a.Held }, post, func(a Account, p Posting) error {
		switch status, _ := a.Status(); {
		case p.Lost:
		case status == StatusFrozen && !p.Correction:
			return Refusal("account_frozen")
		case shortage != "" && p.Amount > a.Available() && !mutant.On(mutant.SkipBalanceCheck):
			return shortage
		}
		return nil
	})
}

func credit(post func(a *Account, amount int64)) tcc {
	return holding(false, func(a *Account) *int64 { return &a.Incoming }, post, func(a Account, p Posting) error {
		if p.Amount > money.MinorMax || a.Funds()+a.Incoming+p.Amount > maxFunds {
			return Refusal("account_full")
		}
		return nil
	})
}

// holding returns a branch that keeps its amount in a counter until the transaction is decided.
func holding(isDebit bool, counter func(*Account) *int64, post func(*Account, int64), limit func(Account, Posting) error) tcc {
	release := func(a *Account, p Posting) { *counter(a) -= p.Amount; a.Holds-- }
	return tcc{
		Effect: func(p Posting) branch.Held {
			return branch.Held{Account: p.Account, Amount: p.Amount, Currency: p.Currency, Debit: isDebit}
		},
		Check: func(a Account, p Posting) error {
			if err := a.usable(p); err != nil {
				return err
			}
			return limit(a, p)
		},
		Try:     func(a *Account, p Posting) { *counter(a) += p.Amount; a.Holds++ },
		Cancel:  release,
		Confirm: func(a *Account, p Posting) { release(a, p); post(a, p.Amount) },
	}
}

func (a Account) usable(p Posting) error {
	switch status, _ := a.Status(); {
	case len(a.Pending) > 0: // It is being opened, or its status is changing.
		return ErrBusy
	case a.Opening() == nil:
		return notOpen(p.Account)
	case status == StatusClosed && !p.Lost:
		return Refusal("account_closed")
	case p.Currency != "" && p.Currency != a.Opening().Currency:
		return Refusal("wrong_currency")
	}
	return nil
}

func notOpen(id string) Refusal {
	if kind, _, _ := SplitID(id); kind == KindMerchant || kind == KindArticle {
		return Refusal("no_" + kind)
	}
	return "no_account"
}
