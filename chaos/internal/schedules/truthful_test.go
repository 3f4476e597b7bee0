package schedules

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

func TestWrongBalancesLeaveOutWhatBackgroundJobsChange(t *testing.T) {
	p := newPlayer(Schedule{}, Setup{})
	p.expectAccount("ann")
	p.expectAccount("bob")
	p.newOrder(bill, "ann", "bob", 30).Answers = []check.Answer{{Value: history.Committed}}
	p.newOrder(topUp, "bob", "ann", 5).Answers = []check.Answer{{Value: history.Committed}}
	e := p.evidence()
	// The books lack the bill, and bob lacks the top-up.
	e.Balances["east"] = map[string]int64{"buyer ann": proc.Deposit - 30, "merchant bob": 30, "buyer bob": proc.Deposit,
		"merchant ann": 0, "article ann": proc.Deposit, "article bob": proc.Deposit}
	if wrong := wrongBalances(e, p.orders); len(wrong) > 0 {
		t.Errorf("correct balances: %q", wrong)
	}
	e.Balances["east"]["buyer ann"] = proc.Deposit
	if wrong := wrongBalances(e, p.orders); len(wrong) != 1 || !strings.Contains(wrong[0], "buyer ann") {
		t.Errorf("a missing debit: %q", wrong)
	}
}
