package core

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

func TestOpenTriesOnOneOrderWaitForEachOther(t *testing.T) {
	order := OrderID("shop", "1")
	claim := BranchCall{branchOrderClaim, Posting{Account: order}}
	topUp := BranchCall{branchOrderClaim, Posting{Account: order, Unrelated: true}}
	reserve := Event{Gid: "r", Operation: Operation{Account: order, Reserve: &payment.OrderRequest{}}}.Steps()[0]
	for i, pair := range [][2]BranchCall{{claim, claim}, {topUp, reserve}, {reserve, topUp}} {
		var a Account
		first, second := branchNamed(pair[0].Branch), branchNamed(pair[1].Branch)
		first.Try(&a, pair[0].Posting)
		if err := second.Check(a, pair[1].Posting); !errors.Is(err, ErrBusy) {
			t.Errorf("pair %d, during the first try: %v", i, err)
		}
		first.Confirm(&a, pair[0].Posting)
		if err := second.Check(a, pair[1].Posting); err == nil || errors.Is(err, ErrBusy) {
			t.Errorf("pair %d, after its commit: %v", i, err)
		}
	}
}

func TestAReservationThatAFailoverHidFromATopUpIsReleased(t *testing.T) {
	a := Account{Claims: 1, Unrelated: 1, Collected: 1, Events: Events{{Operation: Operation{Reserve: &payment.OrderRequest{}}}}}
	if err := a.admit(a.release()); err != nil || a.NeedsSale() {
		t.Errorf("its release gets %v, and NeedsSale is %t", err, a.NeedsSale())
	}
}
