package core

import "github.com/lockstep-tx/lockstep/participants/payment"

// Withdrawal takes money from a buyer, or stock from an article.
//
// The client pays the money out on the strength of the answer, so neither answer may change afterwards:
//   - Every attempt has global durability. No failover can lose a commit.
//   - A refusal is stored, with global durability too, before it is answered. No repeat, however late, can commit after it.
//   - It waits for a failed region, which may have spent the same money. It starts only in the epoch in which that was checked.
type Withdrawal struct {
	Account string `json:"account"`
	Number  string `json:"number"`
	Amount  int64  `json:"amount"`
	// Correction also debits a frozen buyer.
	Correction bool `json:"correction,omitempty"`
	// To makes it a transfer to that buyer, in Currency. Risk has further inputs of the risk rules. They require AuditedFormat.
	To       string        `json:"to,omitempty"`
	Currency string        `json:"currency,omitempty"`
	Risk     *payment.Risk `json:"risk,omitempty"`
}

// TransferMerchant is the merchant that the risk rules see for a transfer.
const TransferMerchant = "(transfer)"

func (w Withdrawal) asPayment() payment.Request {
	_, _, buyer := SplitID(w.Account)
	return payment.Request{Merchant: TransferMerchant, OrderNo: w.Number, Buyer: buyer, Amount: w.Amount, Currency: w.Currency, Risk: w.Risk}
}

// operation gives each number an account of its own, whose log admits one withdrawal.
func (w Withdrawal) operation() Operation {
	kind, _, owner := SplitID(w.Account)
	if w.To != "" { // Transfers have their own numbers.
		kind = TransferToBuyer
	}
	return Operation{Account: AccountID(KindWithdrawal, Digest([]string{kind, w.Number}), owner), Withdraw: &w}
}

// LogID names the account that logs the withdrawal's number.
func (w Withdrawal) LogID() string { return w.operation().Account }

func (w Withdrawal) accounts() []string { return w.operation().Accounts() }

func (w Withdrawal) choose(r *Request) Action {
	format, feature := ExtendedFormat, "a withdrawal"
	if w.To != "" {
		format, feature = AuditedFormat, "a transfer"
	}
	if err := r.View[w.Account].RequireFormat(format, "", feature); err != nil {
		return r.fail(err)
	}
	return r.submit(w.operation(), "")
}

func (Withdrawal) ended(r *Request, o *outcome) Action {
	switch reason := Refusal(o.Reason); {
	case o.State == payment.Paid:
		return r.succeed(nil)
	case reason == ErrBusy: // Every attempt has met a conflict. That refusal is as final as any other.
		return r.fail(Refusal("aborted"))
	default:
		return r.fail(reason)
	}
}
