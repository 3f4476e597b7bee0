package core

import "cmp"

// This file records who has moved a buyer's money, from AuditedFormat on. The platform's book posts each event with an author.
// Its opening balance has the sum of those without.
//
// An author is no part of the gid, so copies of a request still commit once. Its transaction has global durability, so no failover
// loses it, and all regions have the same author. Only an attempt from before the switch can be hidden in a failed region. An abort
// therefore permits no further attempt until that region has recovered; see rule 3 in attempts.go.

// Author is the sender of a deposit, withdrawal, transfer or opening balance.
type Author struct {
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"`
	AtMS   int64  `json:"at_ms"`
	// Number is a deposit's. Its operation has only a digest of it.
	Number string `json:"number,omitempty"`
	// Currency and Before describe the buyer's balance as the request has read it.
	Currency string `json:"currency,omitempty"`
	Before   int64  `json:"before,omitempty"`
}

type authored struct {
	Intent
	by, reason string
}

// Authored gives an intent a sender.
func Authored(intent Intent, by, reason string) Intent { return authored{intent, by, reason} }

// funding returns the buyer whose money an operation adds or takes, or "". The amount is negative for a debit.
func (op Operation) funding() (buyer string, amount int64) {
	var account string
	switch {
	case op.Deposit != nil:
		account, amount = op.Deposit.Account, op.Deposit.Amount
	case op.Withdraw != nil:
		account, amount = op.Withdraw.Account, -op.Withdraw.Amount
	case op.Open != nil:
		account, amount = op.Account, op.Open.Balance
	}
	if kind, _, owner := SplitID(account); kind == KindBuyer && amount != 0 {
		return owner, amount
	}
	return "", 0
}

// addAuthor completes the event of a new task.
func (r *Request) addAuthor() {
	t := &r.task
	sender, hasSender := r.intent.(authored)
	name, _ := t.funding()
	if !hasSender || name == "" || r.View[t.Account].Format < AuditedFormat {
		return
	}
	buyer := r.View[AccountID(KindBuyer, "", name)]
	opening := cmp.Or(t.Open, buyer.Opening())
	if opening == nil { // The buyer could be opened before the try, and the book needs its currency.
		t.Denied = "no_account"
		return
	}
	t.Author = &Author{Number: t.depositNumber, By: sender.by, Reason: sender.reason, AtMS: r.nowMS, Currency: opening.Currency, Before: buyer.Available() + buyer.Held}
}

// openingSteps logs the author in an account of its own, because every payment rewrites the buyer's.
func (e Event) openingSteps() []BranchCall {
	_, _, buyer := SplitID(e.Account)
	brief := e
	brief.Author = &Author{AtMS: e.Author.AtMS}
	return []BranchCall{
		{BranchLog, Posting{Account: e.Account, Event: &brief}},
		{BranchLog, Posting{Account: AccountID(KindDeposit, TransferOpening, buyer), Event: &e}},
	}
}

// UnpostedOpening returns the balance with which a buyer was opened, unless the platform's book posts that.
func (a Account) UnpostedOpening() (amount int64, isImported bool) {
	e := a.openedBy()
	if e.Open == nil || e.Author != nil {
		return 0, false
	}
	return e.Open.Balance, e.Imported
}
