package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func TestARecoverySeparatesItsOwnRepairsFromOtherFindings(t *testing.T) {
	topic := slices.Repeat([]reconcile.Finding{{Class: reconcile.Unpublished, Region: "east", Status: reconcile.Open}}, 512)
	with := func(f reconcile.Finding) []reconcile.Finding { return append(slices.Clone(topic), f) }
	blocked := func(cause, repair string) []reconcile.Finding {
		return []reconcile.Finding{{Region: "west", Account: "ann", Status: reconcile.Open, Evidence: []byte(`{"do":"` + repair + `"}`),
			Text: "account ann is equal in all regions now, but still blocked in west: " + cause}}
	}
	for name, c := range map[string]struct {
		findings []reconcile.Finding
		want     []string
	}{
		"none":           {nil, []string{"no findings remain"}},
		"lost topic":     {topic, []string{"every finding has an automatic repair", "publishing the events of 512 slots again"}},
		"another class":  {with(reconcile.Finding{Class: reconcile.EventMissing, Region: "east", Status: reconcile.Open}), []string{"automatic repair", "1 findings of class D16", "512 slots"}},
		"quarantined":    {with(reconcile.Finding{Region: "east", Status: reconcile.Quarantined}), []string{": 1 findings remain", "512 slots"}},
		"another region": {with(reconcile.Finding{Region: "west", Status: reconcile.Open}), []string{": 1 findings remain", "512 slots"}},
		"adoption":       {blocked(history.AdoptionRefused, "unblock"), []string{"automatic repair", `"ann" in west`}},
		"another block":  {blocked("restored", "unblock"), []string{": 1 findings remain"}},
		"another repair": {blocked(history.AdoptionRefused, "import"), []string{": 1 findings remain"}},
		"lost payment":   {with(reconcile.Finding{Class: reconcile.TxMissing, Participant: "wallet"}), []string{": 513 findings remain"}},
	} {
		got := append([]string{describeComparison(&Scan{Report: &reconcile.Report{}}, c.findings, "east")}, describeRepairs(repairable(c.findings, "east"), "east")...)
		if !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestALongScanIsNoReplicationLag(t *testing.T) {
	report := &reconcile.Report{Open: 1}
	oldest, _ := report.OldestInFlight()
	for lag, passes := range map[time.Duration]bool{0: true, lagMax: false} {
		scan := Scan{Report: report, took: time.Since(oldest) - lag}
		if err := scan.Verdict(nil); (err == nil) != passes {
			t.Errorf("with a lag of %v at the scan's start, the verdict is %v", lag, err)
		}
	}
}
