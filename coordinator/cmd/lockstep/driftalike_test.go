package main

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// TestOneDecisionIsForAllThatAreAlike: after a restore there is a finding for every branch that is lost. Those of another participant or
// region are not meant, and the audit has one line.
func TestOneDecisionIsForAllThatAreAlike(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	lost := func(region, participant, gid string) reconcile.Finding {
		return reconcile.Finding{Class: reconcile.SetBack, Region: region, Participant: participant, Gid: gid, Branch: "01", Text: "set back", Evidence: []byte("{}")}
	}
	found, err := reconcile.Save(t.Context(), w.arbiter, []reconcile.Finding{lost("east", "wallets", "a"), lost("east", "wallets", "b"), lost("east", "wallets", "c"),
		lost("east", "points", "a"), lost("west", "wallets", "a")}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if out, code := w.command("drift", "decide", found[1].ID, "--repair", "cancel", "--reason", "x", "--dry-run"); code != exitFailure {
		t.Errorf("a dry run of what cannot be decided ends with %d: %s", code, out)
	}
	decide := []string{"drift", "decide", found[1].ID, "--accept", "--alike", "--reason", "evened out", "--who", "ann"}
	if out := w.must(append(decide, "--dry-run")...); !strings.Contains(out, "3 findings") || strings.Contains(w.audit(), "evened out") {
		t.Error(out)
	}
	if out := w.must(decide...); !strings.Contains(out, "3 of 3 are decided\nnext: lockstep drift verify") {
		t.Error(out)
	}
	if audit := w.audit(); strings.Count(audit, "evened out") != 1 {
		t.Error(audit)
	}
	all, err := reconcile.List(t.Context(), w.arbiter)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if meant := f.Region == "east" && f.Participant == "wallets"; (f.Status == reconcile.Accepted) != meant || meant && f.Decision.Who != "ann" {
			t.Errorf("%+v", f)
		}
	}
}
