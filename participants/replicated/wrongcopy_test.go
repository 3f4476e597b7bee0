package replicated_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func twoSites(t *testing.T) (east, west *site, s scanner) {
	arbiter, _ := arbitertest.Start(t)
	east, west = newSite(t, sqlite, true), newSite(t, sqlite, false)
	east.open(1000)
	west.open(1000)
	east.do("paid", 100, "try", "confirm")
	west.do("paid", 100, "apply")
	return east, west, newScanner(t, arbiter, east, west)
}

func TestAScanNamesAReplicaThatLacksAPostingOutsideItsWindow(t *testing.T) {
	t.Parallel()
	east, west, s := twoSites(t)
	s.r.AwaitReplicas = time.Nanosecond
	notCompared := func() string {
		report, err := s.r.Detect(t.Context(), 0, math.MaxInt64/2)
		must(t, err)
		return strings.Join(report.Skipped, "\n")
	}
	east.do("long ago", 900, "try", "confirm")
	if got := notCompared(); !strings.Contains(got, "credits in west") || !strings.Contains(got, ann+" has 1 postings, and 2 in its home") {
		t.Errorf("the scan reports %q", got)
	}
	west.do("long ago", 900, "apply")
	if got := notCompared(); strings.Contains(got, "credits") {
		t.Errorf("the scan of equal replicas reports %q", got)
	}
}

func TestACopyThatWasKnownToBeWrongRepairsNothingAfterAFailover(t *testing.T) {
	t.Parallel()
	east, west, s := twoSites(t)
	for _, at := range []*site{east, west} {
		replicated.Handle(at.accounts, "assign", replicated.Branch[credits, request]{
			Effect:  func(r request) branch.Held { return branch.Held{Account: r.User} },
			Confirm: func(c *credits, r request) { c.Tier = strings.Repeat("*", int(r.Amount)) },
		})
	}
	assign := func(at *site, stars ...int64) {
		for _, n := range stars {
			must(t, at.p.Call(t.Context(), "/assign/apply", at.identity(strings.Repeat("g", int(n)), "apply"), payload(n)))
		}
	}
	assign(east, 1, 2)
	assign(west, 2, 1)
	scanAndList := func() []reconcile.Finding {
		_, err := reconcile.Save(t.Context(), s.arbiter, s.detect(time.Now().UnixMilli()+1).Findings, time.Now().Add(-time.Second)) // The fake journal lacks the assignments.
		must(t, err)
		_, err = s.r.Ended(t.Context(), s.arbiter, time.Now())
		must(t, err)
		all, err := reconcile.List(t.Context(), s.arbiter)
		must(t, err)
		return all
	}
	found := scanAndList()
	if len(found) != 1 || !found[0].MakesUnusable() || !strings.Contains(found[0].Text, `"Tier":"*"}, and `) || !strings.Contains(found[0].Text, `"Tier":"**"} in east`) {
		t.Fatalf("the findings are %+v", found)
	}

	west.ok("POST", "/lockstep/repair", `{"do":"block","account":"`+ann+`","cause":"finding"}`)
	west.adopt(202, "&forced=true&at_risk=allow", "")
	east.ok("POST", "/lockstep/homes", fmt.Sprintf(`[{"slot":%d,"epoch":202}]`, annSlot))
	s.r.Owners[annSlot] = slot.Owner{Region: "west", Epoch: 202}
	wantError(t, west.call("blocked", 1, "try"), 425, "account_blocked")
	for range 2 {
		inEast := 0
		for _, f := range scanAndList() {
			if f.Region == "east" {
				inEast++
				if f.Status != reconcile.Quarantined || !strings.Contains(f.Text, "already known to be wrong") {
					t.Fatalf("the right copy has the finding %+v", f)
				}
			}
		}
		if inEast != 1 {
			t.Fatalf("east has %d findings", inEast)
		}
	}

	west.exec("DELETE FROM lockstep_account") // The operator chooses east's state, as the runbook says.
	for range 3 {
		plan := reconcile.Plan(scanAndList())
		for i := range plan {
			must(t, s.r.Apply(t.Context(), s.arbiter, &plan[i], time.Now()))
		}
	}
	for _, at := range []*site{east, west} {
		if state, _, err := at.accounts.Read(t.Context(), ann); err != nil || state.Tier != "**" {
			t.Errorf("after the choice, the state is %+v: %v", state, err)
		}
	}
	west.do("unblocked", 1, "try")
}
