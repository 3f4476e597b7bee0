package check

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/tap"
)

const (
	outcomesNeeded = 50
	// appliersEpoch is what the applier's calls carry: less than any owner's.
	appliersEpoch = 1
)

// branches are those of every payment of the load.
var branches = []string{"pay", "receive"}

// terminality (I3): every transaction that a participant, a journal or a coordinator knows has ended, none before its branches
// had, and every coordinator is there to say so.
func terminality(v *view, r *Result) {
	for _, gid := range v.Driven {
		if v.asked[gid] {
			r.Examined++
			r.bad("%s is still open at a coordinator", gid)
		}
	}
	for _, c := range v.Silent {
		r.bad("a coordinator does not answer at the end: %s", c)
	}
	for _, d := range v.Decided {
		r.Examined++
		if !d.Finished {
			r.bad("%s's journal: %s is decided (%s) and not finished", d.Region, d.Gid, phaseValue(d.Phase))
		}
	}
	for i, b := range v.Books {
		for k, ts := range v.transfers[i] {
			if !v.asked[k.gid] {
				continue
			}
			r.Examined++
			for _, t := range ts {
				if t.State == "pending" {
					r.bad("%s: %s of %s is open", b.Region, k.branch, k.gid)
				}
			}
		}
	}
	v.drivenToTheEnd(r)
	n := 0
	for _, w := range v.Windows {
		n += w.AtHeal
	}
	r.arm(n, 1, "transactions in flight when the fault ended")
}

// drivenToTheEnd holds a finished commit against the calls: each branch has answered a holder's confirm (G8). The books cannot show
// that a holder gave up, for the applier posts what is finished in every region, the home too; a participant that keeps no copies
// would be left with its hold.
func (v *view) drivenToTheEnd(r *Result) {
	if len(v.Calls) == 0 {
		return // the drift sweep asks about rows alone
	}
	confirmed := map[branchKey]bool{}
	for i := range v.Calls {
		if c := &v.Calls[i]; c.Status == http.StatusOK && v.confirms(c) {
			confirmed[branchKey{c.Gid, c.Branch}] = true
		}
	}
	finished := map[string]bool{}
	for _, d := range v.Decided {
		if d.Finished && phaseValue(d.Phase) == history.Committed && v.asked[d.Gid] && !v.givenUp[d.Gid] {
			finished[d.Gid] = true
		}
	}
	requested := map[string][]string{}
	for _, op := range v.Ops {
		if op.Request == nil {
			continue
		}
		for _, b := range op.Request.Branches {
			requested[op.Gid] = append(requested[op.Gid], b.ID)
		}
	}
	for _, gid := range sorted(finished) {
		sent, isRequest := requested[gid]
		if !isRequest {
			sent = branches
		}
		for _, branch := range sent {
			if r.Examined++; !confirmed[branchKey{gid, branch}] {
				r.bad("%s is finished as a commit, and no participant has answered a confirm of its %s", gid, branch)
			}
		}
	}
}

// confirms says that a call was sent to end a branch of a commit. After a forced failover an apply may be that (ADR 9): the heir's, under
// its own epoch, or the returning region's, which posts what its record alone has as the applier does. Stale calls are the suite's.
func (v *view) confirms(c *tap.Call) bool {
	if c.Op != "apply" {
		return c.Op == "confirm" && c.Kind != tap.Stale
	}
	return c.Epoch > appliersEpoch || slices.ContainsFunc(v.Windows, func(w Window) bool { return w.Lost && c.Start >= w.Injected && c.Start <= w.Healed })
}

// atomic (I4): no transaction has one branch posted and another taken back, and what was done is what was decided.
func atomic(v *view, r *Result) {
	decisions := map[string]map[history.Value]bool{}
	for _, d := range v.Decided {
		if decisions[d.Gid] == nil {
			decisions[d.Gid] = map[history.Value]bool{}
		}
		decisions[d.Gid][phaseValue(d.Phase)] = true
	}
	count := map[history.Value]int{}
	for _, gid := range sorted(decisions) {
		r.Examined++
		count[v.outcome[gid]]++
		if len(decisions[gid]) > 1 {
			r.bad("%s has conflicting decisions: %v", gid, decisions[gid])
		}
	}
	for i, b := range v.Books {
		posted, taken := map[string]int{}, map[string]bool{}
		for k, ts := range v.transfers[i] {
			for _, t := range ts {
				if t.State == "posted" && v.asked[k.gid] {
					posted[k.gid]++
				} else if t.State == "voided" {
					taken[k.gid] = true
				}
			}
		}
		for _, gid := range sorted(posted) {
			r.Examined++
			if v.givenUp[gid] && v.left(gid, posted[gid], taken[gid]) {
				continue
			}
			if taken[gid] || v.outcome[gid] != history.Committed || posted[gid] != 2 {
				r.bad("%s: %s has %d branches posted (others cancelled: %v), but its decision is %q", b.Region, gid, posted[gid], taken[gid], v.outcome[gid])
			}
		}
		for gid, o := range v.outcome {
			if o == history.Committed && posted[gid] == 0 && !v.Foreign && !v.givenUp[gid] {
				r.bad("%s: %s was committed, but none of its branches is posted", b.Region, gid)
			}
		}
	}
	r.arm(min(count[history.Committed], count[history.Aborted]), outcomesNeeded, fmt.Sprintf("transactions with the less frequent outcome (%d committed, %d aborted)", count[history.Committed], count[history.Aborted]))
}

// acknowledged (I8): what a client was told is committed is posted in every region, and what it was told is aborted never is.
func acknowledged(v *view, r *Result) {
	for _, gid := range sorted(v.told) {
		for value, op := range v.told[gid] {
			r.Examined++
			if o := v.outcome[gid]; o != value && !(v.givenUp[gid] && o == "") {
				r.bad("client %d was told at %d ms that %s is %s, but the journals have %q", op.Client, op.End/1e6, gid, value, o)
			}
			for i, b := range v.Books {
				n := 0
				for _, branch := range branches {
					n += count(v.transfers[i][branchKey{gid, branch}], func(t *Transfer) bool { return t.State == "posted" })
				}
				if v.Foreign {
					continue // the balances say whether it was posted
				}
				if value == history.Committed && n != 2 && !v.givenUp[gid] || value == history.Aborted && n != 0 {
					r.bad("client %d was told at %d ms that %s is %s, but %s has %d branches posted", op.Client, op.End/1e6, gid, value, b.Region, n)
				}
			}
		}
	}
	n := 0
	for _, w := range v.Windows {
		n += count(v.Ops, func(op *history.Op) bool {
			return w.Crash && op.Kind != history.Read && op.Outcome == history.OK && op.End <= w.Injected && op.End > w.Injected-1e9
		})
	}
	r.arm(n, 1, "acknowledgements within the second before a crash")
}

// barrier (I5): a branch's rows are those of one allowed history, and the book says the same.
func barrier(v *view, r *Result) {
	for i, b := range v.Books {
		keys := map[branchKey]bool{}
		for k := range v.rows[i] {
			keys[k] = true
		}
		for k := range v.transfers[i] {
			keys[k] = true
		}
		for k := range keys {
			if !v.asked[k.gid] {
				continue
			}
			r.Examined++
			rows := v.rows[i][k]
			state := states(v.transfers[i][k])
			if why := v.judge(rows, state, v.outcome[k.gid], i, k); why != "" {
				r.bad("%s: %s of %s has the barrier rows %v and is %q in the ledger: %s", b.Region, k.branch, k.gid, rows, state, why)
			}
		}
	}
	v.glimpses(r)
	empty := v.emptyCancels()
	late := cmp.Or(v.LateAnswer, http.StatusConflict) // what it did, or did not, is in the rows
	blocked := count(v.lateTries(), func(c *tap.Call) bool { return c.Status == late })
	r.Armed = empty > 0 && blocked > 0
	r.Arming = fmt.Sprintf("%d cancels of tries that never arrived, %d late tries answered with %d (1 of each required)", empty, blocked, late)
}

// firstTries is when the first try of each branch came to the participant.
func (v *view) firstTries() map[string]int64 {
	tried := map[string]int64{}
	for _, c := range v.Calls {
		if c.Op == "try" && c.Kind != tap.Dropped {
			if t, ok := tried[c.Key()]; !ok || c.Start < t {
				tried[c.Key()] = c.Start
			}
		}
	}
	return tried
}

// lateTries are those of branches of which no try had come when their cancel was answered: the network's, which the tap has kept
// back, and those of clients that slept. One that is made again after its cancel is none: it had its effect, and has none again.
func (v *view) lateTries() (out []tap.Call) {
	cancelled := map[string]int64{}
	for _, c := range v.Calls {
		if t, ok := cancelled[c.Key()]; c.Op == "cancel" && c.Status == http.StatusOK && c.Kind != tap.Lost && (!ok || c.End < t) {
			cancelled[c.Key()] = c.End
		}
	}
	first := v.firstTries()
	for _, c := range v.Calls {
		if c.Op != "try" || c.Kind == tap.Dropped {
			continue
		}
		if t, ok := cancelled[c.Key()]; c.Kind == tap.Late || ok && first[c.Key()] > t {
			out = append(out, c)
		}
	}
	return out
}

// emptyCancels counts cancels that were answered before any try of their branch had come to the participant.
func (v *view) emptyCancels() (n int) {
	tried := v.firstTries()
	counted := map[string]bool{}
	for _, c := range v.Calls {
		if t, ok := tried[c.Key()]; c.Op == "cancel" && c.Status == http.StatusOK && (!ok || c.End < t) && !counted[c.Key()] {
			counted[c.Key()] = true
			n++
		}
	}
	return n
}

// judge says what is wrong with a branch's rows, or nothing.
func (v *view) judge(rows map[string]string, state string, outcome history.Value, book int, k branchKey) string {
	_, confirm := rows["confirm"]
	_, cancel := rows["cancel"]
	try, tried := rows["try"]
	if why := oddly(rows, state); why != "" {
		return why
	}
	switch {
	case confirm && !tried && !v.rowElsewhere(book, k, "try") && !v.before[k.gid]:
		return "confirmed without a try in any region"
	case cancel && try == "try" && state == "" && !v.voidedElsewhere(book, k) && !v.lostWith(book, k):
		return "cancelled, but its hold was not voided"
	case tried && !confirm && !cancel && outcome == history.Aborted && !(state == "" && v.rowElsewhere(book, k, "cancel")):
		return "tried and aborted, but never cancelled: a try was accepted after its cancel"
	}
	return ""
}

// voidedElsewhere: rows move with their account to a new home, holds that were taken back before do not.
func (v *view) voidedElsewhere(book int, k branchKey) bool {
	for i := range v.transfers {
		for _, t := range v.transfers[i][k] {
			if i != book && t.State == "voided" {
				return true
			}
		}
	}
	return false
}

// lostWith: what was held at a home that was lost with its region is gone with that home, and whoever took the account over has
// cancelled a try that it never had. Its rows came home with the account.
func (v *view) lostWith(book int, k branchKey) bool {
	if !slices.ContainsFunc(v.Windows, func(w Window) bool { return w.Lost }) {
		return false
	}
	for i := range v.rows {
		if _, ok := v.rows[i][k]["cancel"]; ok && i != book && v.rows[i][k]["try"] == "cancel" {
			return true
		}
	}
	return false
}

// rowElsewhere: a copy has the confirm's row alone, its home has the try's; a home of before has the try's alone, the home
// that came after it has the cancel's.
func (v *view) rowElsewhere(book int, k branchKey, op string) bool {
	for i := range v.rows {
		if _, ok := v.rows[i][k][op]; ok && i != book {
			return true
		}
	}
	return false
}
