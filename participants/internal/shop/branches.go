package shop

import (
	"math"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// Branch names are stored with every transaction.
const (
	branchLog            = "log"
	branchDeposit        = "deposit"
	branchBuyerPay       = "buyer/pay"
	branchBuyerRefund    = "buyer/refund"
	branchBuyerRevoke    = "buyer/revoke"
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

type tcc = replicated.Branch[account, posting]

var branches = map[string]tcc{
	branchLog: {
		Effect: func(p posting) branch.Held {
			if p.Event == nil {
				return branch.Held{} // The SDK rejects a call without an account.
			}
			// These depend on the order's full history, so the at-risk policy applies to them.
			return branch.Held{Account: p.Account, Debit: p.Event.movesMoney() || p.Event.Release}
		},
		Check: func(a account, p posting) error {
			if p.Event.Attempt < a.firstAttempt(p.Event.operation) {
				return errBusy
			}
			if a.hasRefundOf(*p.Event) {
				return a.mustWait(p.Event.operation)
			}
			if p.Lost {
				a = a.beforeReversal()
			}
			if err := a.admit(p.Event.operation); err != nil || p.Event.Denied == "" {
				return err
			}
			return p.Event.Denied
		},
		Try:    func(a *account, p posting) { a.Pending = a.Pending.with(*p.Event) },
		Cancel: func(a *account, p posting) { a.Pending = a.Pending.without(p.Event.Gid) },
		Confirm: func(a *account, p posting) {
			a.Pending, a.Events = a.Pending.without(p.Event.Gid), a.Events.with(*p.Event)
			a.Events.eraseStamps()
		},
	},
	branchBuyerPay: debit("insufficient_funds", func(a *account, n int64) {
		a.Spent += n
		a.Points += n / minorUnitsPerPoint
	}),
	branchMerchantRefund: debit("", func(a *account, n int64) { a.Spent += n }), // The order limits its refunds.
	branchStockSell:      debit("stock_gone", func(a *account, n int64) { a.Spent += n }),
	branchStockReserve:   debit("stock_gone", func(a *account, n int64) { a.Reserved += n }),
	branchDeposit:        credit(func(a *account, n int64) { a.Deposited += n }),
	branchBuyerRefund:    credit(func(a *account, n int64) { a.Received += n }),
	branchMerchantIncome: credit(func(a *account, n int64) { a.Received += n }),
	// The order's log ensures that a reservation ends once, so these two need no limit of their own.
	branchStockCollect: credit(func(a *account, n int64) { a.Reserved -= n; a.Spent += n }),
	branchStockRelease: credit(func(a *account, n int64) { a.Reserved -= n }),
	branchStockRetake:  debit("", func(a *account, n int64) { a.Reserved += n }),
	// These two undo a duplicate payment.
	branchStockReturn: credit(func(a *account, n int64) { a.Spent -= n }),
	branchBuyerRevoke: takingPoints(credit(func(a *account, n int64) { a.Received += n })),
}

// takingPoints makes a branch also take back the posting's points.
func takingPoints(b tcc) tcc {
	confirm := b.Confirm
	b.Confirm = func(a *account, p posting) { confirm(a, p); a.Points -= p.Points }
	return b
}

// debit holds an amount, or refuses with shortage. Without a shortage reason it has no limit.
func debit(shortage refusal, post func(a *account, amount int64)) tcc {
	return holding(true, func(a *account) *int64 { return &a.Held }, post, func(a account, amount int64) error {
		switch status, _ := a.status(); {
		case status == statusFrozen:
			return refusal("account_frozen")
		case shortage != "" && amount > a.available() && !mutant.On(mutant.SkipBalanceCheck):
			return shortage
		}
		return nil
	})
}

func credit(post func(a *account, amount int64)) tcc {
	return holding(false, func(a *account) *int64 { return &a.Incoming }, post, func(a account, amount int64) error {
		if amount > money.MinorMax || a.funds()+a.Incoming+amount > maxFunds {
			return refusal("account_full")
		}
		return nil
	})
}

// holding returns a branch that keeps its amount in a counter until the transaction is decided.
func holding(isDebit bool, counter func(*account) *int64, post func(*account, int64), limit func(account, int64) error) tcc {
	release := func(a *account, p posting) { *counter(a) -= p.Amount; a.Holds-- }
	return tcc{
		Effect: func(p posting) branch.Held {
			return branch.Held{Account: p.Account, Amount: p.Amount, Currency: p.Currency, Debit: isDebit}
		},
		Check: func(a account, p posting) error {
			if err := a.usable(p); err != nil {
				return err
			}
			return limit(a, p.Amount)
		},
		Try:     func(a *account, p posting) { *counter(a) += p.Amount; a.Holds++ },
		Cancel:  release,
		Confirm: func(a *account, p posting) { release(a, p); post(a, p.Amount) },
	}
}

func (a account) usable(p posting) error {
	switch status, _ := a.status(); {
	case len(a.Pending) > 0: // It is being opened, or its status is changing.
		return errBusy
	case a.opening() == nil:
		return notOpen(p.Account)
	case status == statusClosed:
		return refusal("account_closed")
	case p.Currency != "" && p.Currency != a.opening().Currency:
		return refusal("wrong_currency")
	}
	return nil
}

func notOpen(id string) refusal {
	if kind, _, _ := splitID(id); kind == kindMerchant || kind == kindArticle {
		return refusal("no_" + kind)
	}
	return "no_account"
}
