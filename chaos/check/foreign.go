package check

import (
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/history"
)

// balances (I1, of tables that nobody here knows): each account has what it was opened with, less what committed transactions
// took from it, and more what they brought, once each; so the sum is what was opened.
func (v *view) balances(m Participant, r *Result) {
	if m.NoBalance {
		return
	}
	want := map[string]int64{}
	for id := range m.Balances {
		want[id] = v.Deposit
	}
	moved := 0
	counted := map[string]bool{}
	for _, op := range v.Ops {
		if op.Kind == history.Read || op.Request != nil || counted[op.Gid] || v.outcome[op.Gid] != history.Committed {
			continue
		}
		counted[op.Gid] = true
		want[op.From] -= op.Amount
		want[op.To] += op.Amount
		moved++
	}
	sum := int64(0)
	for _, id := range sorted(m.Balances) {
		r.Examined++
		sum += m.Balances[id]
		if m.Balances[id] != want[id] {
			r.bad("%s: account %s, field balance: %d, but the committed transactions give %d; %s", m.Name, id, m.Balances[id], want[id], strings.Join(v.lastAnswers(m.Prefix, id), "; "))
		}
	}
	opened := int64(0) // each account has been held against its own: in which currency it is, its participant knows
	for _, n := range v.Opened {
		opened += n
	}
	if sum != opened {
		r.bad("%s: the balances add up to %d, but the opening balances to %d", m.Name, sum, opened)
	}
	r.arm(moved, outcomesNeeded, "committed transactions")
}

// limits (I2 of somebody else's accounts): none is below zero, and what is more than an account ever has is refused.
func limits(v *view, r *Result) {
	v.competition(r)
	for _, m := range v.members() {
		for _, id := range sorted(m.Balances) {
			r.Examined++
			if m.Balances[id] < 0 {
				r.bad("%s: %s has %d", m.Name, id, m.Balances[id])
			}
		}
	}
	over := map[string]bool{}
	for _, op := range v.Ops {
		if !op.Over {
			continue
		}
		r.Examined++
		if over[op.Gid] = true; v.outcome[op.Gid] == history.Committed {
			r.bad("%s took %d from %s and was committed: the try must be refused with 409", op.Gid, op.Amount, op.From)
		}
	}
	for _, c := range v.Calls { // One participant's refusal aborts the transaction, and would hide that another accepted.
		pays := c.Branch == "pay" || strings.HasSuffix(c.Branch, "_pay")
		if len(v.Members) > 1 && pays && over[c.Gid] && c.Op == "try" && c.Status == http.StatusOK {
			r.bad("an overdraft must be refused with 409, but %s", describe(c))
		}
	}
	r.arm(v.refused(over), 1, "overdrafts refused")
}

// lateTries (I5 of somebody else's books, which nobody here reads): a try that comes after its cancel was answered is refused; one
// that was taken has frozen what nobody lets go of.
func lateTries(v *view, r *Result) {
	refused := 0
	for _, c := range v.lateTries() {
		r.Examined++
		switch c.Status {
		case http.StatusOK:
			r.bad("%s: the try of %s came after its cancel, and was answered 200; it must be refused with 409", c.Region, c.Key())
		case http.StatusConflict:
			refused++
		}
	}
	r.arm(refused, 1, "tries after their cancel refused")
}
