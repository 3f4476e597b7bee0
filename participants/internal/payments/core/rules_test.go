package core

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

func TestAReversalCannotTakeTheNumberOfAnOpenRefund(t *testing.T) {
	charge := Event{Gid: "paid", Operation: Operation{Pay: &payment.Request{Amount: 100}}}
	refund := RefundOf(charge, payment.RefundRequest{RefundNo: "n", Amount: 30})
	reversal := Operation{Reverse: &payment.ReversalRequest{ReversalNo: "n"}}
	a := Account{Events: Events{charge, {Gid: "receipt", Operation: Receipt{Of: refund, State: payment.Processing}.asOperation()}}}
	if err := a.admit(reversal); !errors.Is(err, errDuplicateRefund) {
		t.Errorf("the reversal gets %v", err)
	}
	a.Events = a.Events.With(Event{Gid: "reversal", Operation: reversal})
	if err := a.admit(refund); err != nil {
		t.Errorf("after a reversal that preceded its receipt, the refund gets %v", err)
	}
}

func TestTheBookedOneOfTwoOpeningsApplies(t *testing.T) {
	a := Account{Events: Events{{Operation: Operation{Open: &Opening{}}}, {Operation: Operation{Open: &Opening{Balance: 1000}}, Author: &Author{}}}}
	if a.Available() != 1000 {
		t.Errorf("the buyer has %d", a.Available())
	}
}
