package reconcile

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

func TestAWatchOfTheSurvivorsReportsNothingThatTheFailedRegionMayExplain(t *testing.T) {
	w := &Scheduler{Survivors: true, From: 1000}
	hold := findings.OpenHold{ID: "1", Gid: "lost", Branch: "01", Since: 2000}
	ofHold := *hold.Finding(LostConfirm, "west", "payments")
	ofHold.Scan.At = 2000
	for name, c := range map[string]struct {
		finding  Finding
		reported bool
	}{
		"an altered posting":                 {Finding{Class: LegAltered, Participant: "payments", Gid: "paid", Branch: "01", Scan: findings.ScanNotes{At: 2000}}, true},
		"an altered balance":                 {Finding{Class: AmountAltered, Participant: "payments", Account: "ann"}, true},
		"an altered journal row":             {Finding{Class: RecordAltered, Gid: "paid", Scan: findings.ScanNotes{At: 2000}}, true},
		"an event from before the failover":  {Finding{Class: EventMissing, Gid: "last", Scan: findings.ScanNotes{At: 999}}, false},
		"an event that has not arrived":      {Finding{Class: Stale, Gid: "late", Scan: findings.ScanNotes{At: 2000}}, false},
		"a hold of an unknown transaction":   {*hold.Finding(TxMissing, "west", "payments"), false},
		"a hold whose end has not been sent": {ofHold, false},
		"an invariant":                       {Finding{Class: Invariant, Participant: "payments", Account: "payments"}, false},
	} {
		if reported := len(w.withoutFailoverEffects([]Finding{c.finding})) == 1; reported != c.reported {
			t.Errorf("%s: reported is %v", name, reported)
		}
	}
}

func TestAWatchOfTheSurvivorsBeginsAtTheFailover(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	before, after := p.Peak(3, 10*time.Minute), p.Peak(3, 30*time.Second)
	p.Alter(&before[2])
	p.Alter(&after[0])
	w, found, said := newWatch(p, time.Minute)
	w.Scanner.Ask, w.Scanner.Regions = dead{p, "north"}, []string{"east", "north", "west"}
	if err := w.Scanner.LeaveOut("north"); err != nil {
		t.Fatal(err)
	}
	w.Survivors, w.Name, w.Memory = true, "survivors", &Memory{}
	if _, err := put(t.Context(), w.Arbiter, w.Name, &Checkpoint{To: 1, At: 1}, nil, 0); err != nil { // An earlier failover has left it.
		t.Fatal(err)
	}
	runWindows(p, w, 1)
	if len(found) != 1 || found[string(after[0].Gid)] != RecordAltered || len(*said) > 0 {
		t.Errorf("found %v; not compared: %v", found, *said)
	}
}
