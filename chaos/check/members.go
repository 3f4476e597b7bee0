package check

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
	"github.com/lockstep-tx/lockstep/chaos/tap"
)

// RegionsID is the checker that compares the regions of a topology's participants. I1 does that for the reference wallet.
const RegionsID = "I16"

// Participant is the final state of one participant of a topology.
type Participant struct {
	Name string `json:"name"`
	// Prefix begins the ids of its branches. Extras are the names of those besides pay and receive.
	Prefix string   `json:"prefix,omitempty"`
	Extras []string `json:"extras,omitempty"`
	// Balances and Bound are as in Evidence.
	Balances map[string]int64  `json:"balances,omitempty"`
	Bound    map[string]string `json:"bound,omitempty"`
	// Held names the field of Regions that must be zero, if it is known.
	Held string `json:"held,omitempty"`
	// Cancelled has the accounts' homes before and after tries that were all cancelled.
	Cancelled Comparison `json:"cancelled"`
	// NoBalance means that it has only Extras. Competed describes the tries that took what another try held.
	NoBalance bool     `json:"no_balance,omitempty"`
	Competed  []string `json:"competed,omitempty"`
	// Pinned means that each account is in one region only.
	Pinned bool `json:"pinned,omitempty"`
	// Regions has east and west after the load. Reordered has them after the calls in Applied.
	Regions   Comparison          `json:"regions"`
	Reordered Comparison          `json:"reordered"`
	Applied   map[string][]string `json:"applied,omitempty"`
}

// Comparison is two readings of the same accounts that must be equal.
type Comparison [2]States

// Equal reports whether no field differs.
func (c Comparison) Equal() bool { return len(c.differences()) == 0 }

// Final reports whether waiting for replication can no longer change the result.
func (c Comparison) Final() bool {
	return !slices.ContainsFunc(c.differences(), func(d difference) bool { return !d.samePostings })
}

type difference struct {
	account, field, first, second string
	samePostings                  bool
}

func (c Comparison) differences() (found []difference) {
	for _, account := range keysOfBoth(c[0], c[1]) {
		a, b := c[0][account], c[1][account]
		before := len(found)
		for _, field := range keysOfBoth(a.Fields, b.Fields) {
			if x, y := a.Fields[field], b.Fields[field]; x != y {
				found = append(found, difference{account, field, cmp.Or(x, "missing"), cmp.Or(y, "missing"), a.Postings != "" && a.Postings == b.Postings})
			}
		}
		if len(found) == before && a.Postings != b.Postings {
			found = append(found, difference{account, "(digest of postings)", a.Postings, b.Postings, false})
		}
	}
	return found
}

func keysOfBoth[V any](a, b map[string]V) []string {
	both := map[string]V{}
	maps.Copy(both, a)
	maps.Copy(both, b)
	return sorted(both)
}

// members also covers the evidence of earlier releases, which has no Members.
func (v *view) members() []Participant {
	if len(v.Members) == 0 {
		return []Participant{{Name: "participant", Balances: v.Balances, Bound: v.Bound}}
	}
	return v.Members
}

// Spent returns each account's committed debits.
func Spent(e *Evidence) map[string]int64 {
	v, spent := look(e), map[string]int64{}
	for _, op := range v.Ops {
		if op.Kind != history.Read && v.outcome[op.Gid] == history.Committed {
			spent[op.From] += op.Amount
		}
	}
	return spent
}

// Regions (I16) requires that each account of e.Members is equal in both regions.
func Regions(e *Evidence) Result {
	const impure = "Both regions have the same postings, so a change does not commute or depends on more than its arguments, such as the clock or the region"
	r := Result{ID: RegionsID, Title: "every account is equal in both regions", Required: true}
	for _, m := range e.Members {
		report := func(d difference, cause string, answers []string) {
			r.bad("%s: account %s, field %s: %.200s in east, %.200s in west. %s", m.Name, d.account, d.field, d.first, d.second, strings.Join(append([]string{cause}, answers...), "; "))
		}
		r.Examined += len(m.Regions[0]) + len(m.Reordered[0])
		for _, d := range m.Regions.differences() {
			if d.samePostings {
				report(d, impure, e.lastAnswers(m.Prefix, d.account))
			} else if !e.Part { // In an interrupted run it may be replication lag.
				report(d, "The regions did not converge", e.lastAnswers(m.Prefix, d.account))
			}
		}
		for _, d := range m.Reordered.differences() {
			report(d, impure, m.Applied[d.account])
		}
	}
	r.explain()
	r.arm(r.Examined, 1, "accounts compared")
	pinned := len(e.Members) > 0
	for _, m := range e.Members {
		pinned = pinned && m.Pinned
		for _, name := range m.Extras {
			if why := e.unconfirmed(m.Prefix + name); why != "" {
				r.Armed = false
				r.Arming = fmt.Sprintf("branch %s of %s was never confirmed: %s", name, m.Name, why)
				return r
			}
		}
	}
	if pinned {
		r.Skipped = "pinned accounts have no replicas"
		r.Arming = "skipped: " + r.Skipped
	}
	return r
}

// Competition is the part of I2 that needs no load: two tries may not both hold an account's last unit.
func Competition(e *Evidence) Result {
	r := Result{ID: "I2", Title: "two tries cannot hold the same funds"}
	e.competition(&r)
	r.explain()
	return r
}

func (e *Evidence) competition(r *Result) {
	for _, m := range e.Members {
		for _, violation := range m.Competed {
			r.bad("%s: %s", m.Name, violation)
		}
	}
}

// unconfirmed returns "" if a branch was confirmed at least once, and otherwise its last try.
func (e *Evidence) unconfirmed(branch string) string {
	why := "it was never tried"
	for _, c := range e.Calls {
		switch {
		case c.Branch != branch:
		case c.Op == "confirm" && c.Status == http.StatusOK:
			return ""
		case c.Op == "try":
			why = describe(c)
		}
	}
	return why
}

func describe(c tap.Call) string {
	return strings.TrimSuffix(fmt.Sprintf("%s answered %d to the %s of %s: %s", c.Region, c.Status, c.Op, c.Key(), c.Answer), ": ")
}

// lastAnswers describes each region's last confirm or apply for an account.
func (e *Evidence) lastAnswers(prefix, account string) (answers []string) {
	concerns := map[branchKey]bool{}
	for _, op := range e.Ops {
		if op.From == account {
			concerns[branchKey{op.Gid, prefix + "pay"}] = true
		}
		if op.To == account {
			concerns[branchKey{op.Gid, prefix + "receive"}] = true
		}
		if op.Request == nil {
			continue
		}
		for _, b := range op.Request.Branches {
			if strings.HasPrefix(b.ID, prefix+b.Name) && usesAny(b, []string{account}) {
				concerns[branchKey{op.Gid, b.ID}] = true
			}
		}
	}
	last := map[string]tap.Call{}
	for _, c := range e.Calls {
		if (c.Op == "confirm" || c.Op == "apply") && c.Kind == tap.Plain && c.Status != 0 && concerns[branchKey{c.Gid, c.Branch}] {
			last[c.Region] = c
		}
	}
	for _, region := range sorted(last) {
		answers = append(answers, "the account's last posting in "+region+", which need not be the cause: "+describe(last[region]))
	}
	return answers
}

// ReportsIncompleteCancel reports whether the replicated SDK failed a try because its rehearsal of the cancel left a change.
func ReportsIncompleteCancel(c *tap.Call) bool {
	return c.Status == http.StatusInternalServerError && strings.Contains(c.Answer, "Cancel does not undo Try")
}

// bound (I7 of a topology's participants) requires that cancels undo their tries, and that no funds stay on hold.
func bound(v *view, r *Result) {
	for _, c := range v.Calls {
		if ReportsIncompleteCancel(&c) {
			r.bad("%s", describe(c))
		}
	}
	if v.Part {
		return
	}
	for _, m := range v.members() {
		r.Examined += len(m.Balances)
		for _, d := range m.Cancelled.differences() {
			r.bad("%s: account %s, field %s: %s before a try, %s after its cancel, which was answered 200", m.Name, d.account, d.field, d.first, d.second)
		}
		for _, id := range sorted(m.Bound) {
			r.bad("%s: account %s has a balance of %d and no open transaction, but %s", m.Name, id, m.Balances[id], m.Bound[id])
		}
		for i, region := range []string{"east", "west"} {
			for _, id := range sorted(m.Regions[i]) {
				_, isOfTransfers := m.Balances[id]
				// A request may commit an amount to the held column, as an authorization does.
				mustHoldNothing := m.Held != "" && (isOfTransfers || len(v.Application.Requests) == 0)
				if postings := m.Regions[i][id].Postings; !mustHoldNothing && postings != "" && !strings.HasSuffix(postings, "/0") && !strings.HasSuffix(postings, "/") {
					r.bad("%s: account %s has a hold in %s with no open transaction: %v", m.Name, id, region, m.Regions[i][id].Fields)
				}
				held := m.Regions[i][id].Fields[m.Held]
				if n, err := strconv.ParseFloat(held, 64); mustHoldNothing && !accounttable.IsRowless(id) && (err != nil || n != 0) {
					r.bad("%s: account %s, field %s: %s in %s, want 0 with no open transaction; %s", m.Name, id, m.Held, cmp.Or(held, "missing"), region, strings.Join(v.lastAnswers(m.Prefix, id), "; "))
				}
			}
		}
	}
	r.arm(count(v.Calls, func(c *tap.Call) bool { return c.Op == "cancel" && c.Status == http.StatusOK }), 1, "cancels answered")
}
