package check

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/tap"
)

// The checkers of a topology's invariants and requests. IDs omits them, because they run only if the file lists any.
const (
	InvariantsID = "I17"
	RequestsID   = "I18"
)

// Application is the evidence of a topology's requests and invariants.
type Application struct {
	// Requests are the names of the listed requests.
	Requests []string  `json:"requests,omitempty"`
	Readings []Reading `json:"readings,omitempty"`
	// Unfinished is the gid of a rehearsed request that did not end in time.
	Unfinished string `json:"unfinished,omitempty"`
}

// Reading is the result of one invariant in one database.
type Reading struct {
	Participant string `json:"participant"`
	Invariant   string `json:"invariant"`
	Region      string `json:"region"`
	Rows
	// Error says why the query did not run.
	Error string `json:"error,omitempty"`
	// After is the gid of the rehearsed request before which the invariant held. It is empty after the load.
	After string `json:"after,omitempty"`
}

// Failure describes a reading that has an Error.
func (r *Reading) Failure() string {
	return fmt.Sprintf("invariant %q of %s cannot run in %s: %s", r.Invariant, r.Participant, r.Region, r.Error)
}

// Describe names the invariant, and shows one of its rows.
func (r *Reading) Describe(row []string) string {
	var cells []string
	for i, cell := range row {
		cells = append(cells, r.Columns[i]+"="+cell)
	}
	return fmt.Sprintf("invariant %q of %s returns %s in %s (rows in all: %d)", r.Invariant, r.Participant, strings.Join(cells, " "), r.Region, r.Count)
}

func (v *view) applicationResults() (results []Result) {
	if len(v.Application.Readings) > 0 {
		results = append(results, v.invariants())
	}
	if len(v.Application.Requests) > 0 {
		results = append(results, v.requests())
	}
	return results
}

// invariants (I17) requires that every invariant ran and returned no row.
func (v *view) invariants() Result {
	r := Result{ID: InvariantsID, Title: "the application's invariants hold", Required: true}
	for _, reading := range v.Application.Readings {
		if reading.Error != "" { // It has run before the load, so the data has broken it, as a doubled row breaks a scalar subquery.
			r.bad("%s", reading.Failure())
		} else {
			r.Examined++
		}
	}
	for n := range violationsMax { // One row of each invariant comes first, so that a long result hides no other.
		for _, reading := range v.Application.Readings {
			if n < len(reading.First) {
				r.bad("%s: %s", v.blame(&reading, reading.First[n]), reading.Describe(reading.First[n]))
			}
		}
	}
	r.arm(r.Examined, len(v.Application.Readings), "queries run")
	r.explain()
	return r
}

// requests (I18) requires that every request committed under the load, and that each of its transactions ended.
func (v *view) requests() Result {
	r := Result{ID: RequestsID, Title: "every listed request commits and ends", Required: true, Armed: true}
	sent, committed, last := map[string]int{}, map[string]int{}, map[string]*history.Op{}
	unfinished := v.unfinished()
	for i := range v.Ops {
		op := &v.Ops[i]
		if op.Request == nil {
			continue
		}
		r.Examined++
		if unfinished[op.Gid] {
			r.bad("request %s did not end as %s: %s", op.Request.Name, op.Gid, v.failingCall(op.Gid, "confirm", "cancel"))
		}
		if op.Request.Rehearsal || op.Over {
			continue
		}
		sent[op.Request.Name]++
		last[op.Request.Name] = op
		if v.outcome[op.Gid] == history.Committed {
			committed[op.Request.Name]++
		}
	}
	var counts []string
	for _, name := range v.Application.Requests {
		count := fmt.Sprintf("%s committed %d of %d times", name, committed[name], sent[name])
		if op := last[name]; committed[name] == 0 && op != nil {
			count += fmt.Sprintf(" (the last: %s)", strings.TrimSpace(v.failingCall(op.Gid, "try")+" "+op.Error))
		}
		counts, r.Armed = append(counts, count), r.Armed && committed[name] > 0
	}
	r.Arming = strings.Join(counts, ", ") + "; each request must commit under the load"
	r.explain()
	return r
}

// unfinished returns the transactions that should have ended. In an interrupted run, only a rehearsed one has had the time.
func (v *view) unfinished() map[string]bool {
	gids := map[string]bool{v.Application.Unfinished: true}
	if v.Part {
		return gids
	}
	for _, gid := range v.Driven {
		gids[gid] = true
	}
	for _, d := range v.Decided {
		gids[d.Gid] = gids[d.Gid] || !d.Finished
	}
	return gids
}

// failingCall describes the last failed call of a branch that has never succeeded in that operation.
func (v *view) failingCall(gid string, operations ...string) string {
	failed, succeeded := map[string]tap.Call{}, map[string]bool{}
	for _, c := range v.Calls {
		if c.Gid != gid || !slices.Contains(operations, c.Op) {
			continue
		}
		if c.Status == http.StatusOK {
			succeeded[c.Branch] = true
		} else if c.Start >= failed[c.Branch].Start {
			failed[c.Branch] = c
		}
	}
	for _, branch := range sorted(failed) {
		if !succeeded[branch] {
			return "branch " + branch + ": " + describe(failed[branch])
		}
	}
	return "no branch call failed"
}
