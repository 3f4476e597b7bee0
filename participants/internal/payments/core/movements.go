package core

import (
	"cmp"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file derives what the lists show. It reads only committed events, so a replica has the same as the home.

// ListedPayment returns an order's payment and the time of its first request, or nil while neither is logged.
func (a Account) ListedPayment() (_ *payment.Payment, createdMS int64) {
	if len(a.Events) == 1 && a.Events[0].Pay != nil && a.Events[0].Stamp != nil { // Most orders have only this event.
		e := a.Events[0]
		_, ref, _ := SplitID(e.Account)
		return &payment.Payment{ID: PaymentPrefix + ref, Request: *e.Pay, State: payment.Paid, Gid: e.Gid, CreatedMS: e.Stamp.AtMS, DecidedMS: e.Stamp.AtMS}, e.Stamp.AtMS
	}
	a.Pending = nil
	for _, o := range a.Outcomes() {
		if o.Pay != nil {
			createdMS = earliest(createdMS, o.CreatedMS)
		}
	}
	if createdMS == 0 {
		return nil, 0
	}
	return a.Payment(), createdMS
}

// The types of Transfer.
const (
	TransferDeposit    = "deposit"
	TransferWithdrawal = "withdrawal"
	TransferCorrection = "correction"
	TransferOpening    = "opening"
	TransferToBuyer    = "transfer"
)

// Transfer is money that has entered or left a buyer's balance without a payment.
type Transfer struct {
	ID, Type, Buyer, Number string
	// Amount is negative for a debit. AtMS is 0 if the log has no time.
	Amount, AtMS int64
	// To is the buyer who has received it, if any.
	To string
	// Author is nil before AuditedFormat.
	Author *Author
}

// LogsTransfers reports whether accounts of a kind have Transfers.
func LogsTransfers(kind string) bool { return kind == KindDeposit || kind == KindWithdrawal }

// Transfers returns the committed transfers of an account that LogsTransfers.
func (a Account) Transfers() (all []Transfer) {
	for _, e := range a.Events {
		t := Transfer{Author: e.Author}
		switch t.Buyer, t.Amount = e.funding(); {
		case t.Buyer == "":
			continue
		case e.Open != nil:
			t.Type = TransferOpening
		case e.Deposit != nil:
			t.Type, t.Number = TransferDeposit, cmp.Or(a.Events.commitReceipt(e.Gid), &Receipt{}).Number
		case e.Withdraw.To != "":
			t.Type, t.Number, t.To = TransferToBuyer, e.Withdraw.Number, e.Withdraw.To
		case e.Withdraw.Correction:
			t.Type, t.Number = TransferCorrection, e.Withdraw.Number
		default:
			t.Type, t.Number = TransferWithdrawal, e.Withdraw.Number
		}
		t.ID = t.Type + "-" + Digest(e.Gid)[:24]
		t.AtMS, _ = a.committedAt(e)
		if e.Author != nil {
			t.AtMS = e.Author.AtMS
			t.Number = cmp.Or(t.Number, e.Author.Number)
		}
		all = append(all, t)
	}
	return all
}
