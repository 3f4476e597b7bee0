package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// What was only looked at is not said to be compared.
func TestTheSummaryOfALookSaysWhatWasNotCompared(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	(&findingFlags{Output: "table"}).summary(&env{out: &out}, &reconcile.Report{Chains: 40, ChainsMoving: 3, Skipped: []string{"region west: no route"}})
	for _, want := range []string{"compared 40 chains (3 in flight), ", "NOT COMPARED: region west: no route\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in %q", want, out.String())
		}
	}
}

// TestADecisionIsAuditedAndStandsInTheFinding: what was quarantined is decided by a person, with a reason; what has a repair is
// not a person's to decide.
func TestADecisionIsAuditedAndStandsInTheFinding(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	found := []reconcile.Finding{{Class: reconcile.PhantomEntry, Region: "east", Account: "ann", Text: "entries of nobody"},
		{Class: reconcile.EventMissing, Region: "east", Gid: "g", Repair: "fetch it", Evidence: []byte("{}")}}
	found, err := reconcile.Save(t.Context(), w.arbiter, found, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if out, code := w.command("drift", "decide", found[1].ID, "--accept", "--reason", "x", "--who", "ann"); code != exitFailure || !strings.Contains(out, "next: lockstep drift show") {
		t.Error(code, out)
	}
	if out, code := w.command("drift", "decide", found[0].ID, "--repair", "cancel", "--reason", "x", "--who", "ann"); code != exitFailure {
		t.Error(code, out)
	}
	if out := w.must("drift", "decide", found[0].ID, "--accept", "--reason", "booked by hand", "--who", "ann"); !strings.Contains(out, "next: lockstep drift verify") {
		t.Error(out)
	}
	if audit := w.audit(); !strings.Contains(audit, "ann drift decide D09 "+found[0].ID+" in east: accept: booked by hand") {
		t.Error(audit)
	}
	if out := w.must("drift", "list"); strings.Contains(out, found[0].ID) || !strings.Contains(out, found[1].ID) {
		t.Error(out)
	}
	for _, what := range []string{"list", "plan", "apply"} { // they show what was found, whenever that was
		if out, code := w.command("drift", what, "--since", "1m"); code != exitUsage || !strings.Contains(out, "unknown flag --since") {
			t.Errorf("%s: %d %s", what, code, out)
		}
	}
	if out := w.must("drift", "show", found[0].ID); !strings.Contains(out, `"reason": "booked by hand"`) || !strings.Contains(out, `"status": "accepted"`) {
		t.Error(out)
	}
}

func TestNothingFoundIsSaid(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	for what, want := range map[string]string{"list": "no finding is open", "plan": "nothing to repair", "apply": "0 repaired"} {
		if out := w.must("drift", what); !strings.Contains(out, want) {
			t.Errorf("%s: %q", what, out)
		}
		if out := w.must("drift", what, "-o", "json"); out != "" {
			t.Errorf("%s as JSON: %q", what, out)
		}
	}
}

// looked has regions answer for journals in which nothing is wrong.
func (w *world) looked(regions ...string) {
	w.t.Helper()
	for i, region := range regions {
		j, err := journal.Open(w.t.Context(), "sqlite:"+filepath.Join(w.t.TempDir(), "journal.db"))
		if err != nil {
			w.t.Fatal(err)
		}
		w.t.Cleanup(func() { _ = j.Close() })
		(&reconcile.Served{Journal: j, Index: i + 1}).Mount(w.admin[region])
	}
}

// TestVerifyFailsWhileAFindingStands: also one that is older than this look reaches, until it is repaired or a person has decided.
func TestVerifyFailsWhileAFindingStands(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east", "west")
	w.must("drift", "verify")
	old := []reconcile.Finding{{Class: reconcile.PhantomEntry, Region: "east", Account: "ann", Text: "entries of nobody"},
		{Class: reconcile.Unpublished, Region: "west", Gid: "g", Text: "not in the topic", Repair: "publish it", Evidence: []byte("{}")}}
	old, err := reconcile.Save(t.Context(), w.arbiter, old, time.Now().Add(-48*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	out, code := w.command("drift", "verify")
	for _, want := range []string{"2 findings are unresolved: ", old[0].ID + " D09 in east is quarantined", old[1].ID + " D22 in west is open", "next: lockstep drift plan"} {
		if code != exitFailure || !strings.Contains(out, want) {
			t.Errorf("%d, and %q is not in\n%s", code, want, out)
		}
	}
	w.must("drift", "decide", old[0].ID, "--accept", "--reason", "booked by hand", "--who", "ann")
	if out, code := w.command("drift", "verify"); code != exitFailure || !strings.Contains(out, "1 findings are unresolved: "+old[1].ID) {
		t.Errorf("%d %s", code, out)
	}
}

// TestVerifyFailsWhileBooksCannotBeRead: whose books no look judges may have any drift.
func TestVerifyFailsWhileBooksCannotBeRead(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east", "west")
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	w.must("participant", "set", "points", "--endpoint", "east="+plain.URL)
	out, code := w.command("drift", "verify")
	for _, want := range []string{"these participants cannot be compared: participant points in east: it has no apply", "next: lockstep participant list"} {
		if code != exitFailure || !strings.Contains(out, want) {
			t.Errorf("%d, and %q is not in\n%s", code, want, out)
		}
	}
}

// TestWhatStandsIsCountedForAnAlert: what was repaired or accepted does not stand, and nothing is said as 0.
func TestWhatStandsIsCountedForAnAlert(t *testing.T) {
	t.Parallel()
	all := []reconcile.Finding{{Status: reconcile.Quarantined}, {Status: reconcile.Repaired}, {Status: reconcile.Quarantined}, {Status: reconcile.Accepted}}
	var out strings.Builder
	if err := driftMetrics(&out, all, reconcile.Checkpoint{To: 1_795_147_200_999, Passed: 1_795_000_000_000, Books: 1_795_100_000_000}, []string{"west"}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"lockstep_drift_findings{status=\"open\"} 0\n", "lockstep_drift_findings{status=\"quarantined\"} 2\n", "lockstep_drift_looked_seconds 1795147200\n",
		"lockstep_drift_books_seconds 1795100000\n", "lockstep_drift_second_pass_seconds 1795000000\n", "lockstep_drift_left_out{region=\"west\"} 1\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, out.String())
		}
	}
}

// TestARegionThatIsLostForGoodIsLeftOut: by an operator who says why, and whoever reads the output or the metrics is told.
func TestARegionThatIsLostForGoodIsLeftOut(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.looked("east")
	if out := w.must("drift", "run"); !strings.Contains(out, "NOT COMPARED: region west") {
		t.Error(out)
	}
	if out, code := w.command("drift", "run", "--without", "west"); code != exitUsage || !strings.Contains(out, "--reason") {
		t.Errorf("%d %s", code, out)
	}
	if out, code := w.command("drift", "run", "--without", "wets", "--reason", "burnt"); code != exitUsage || !strings.Contains(out, `region "wets" is none of`) {
		t.Errorf("%d %s", code, out)
	}
	metrics := filepath.Join(t.TempDir(), "drift.prom")
	for _, args := range [][]string{{"run"}, {"watch", "--looks", "1", "--metrics", metrics}} {
		out := w.must(append([]string{"drift", args[0], "--without", "west", "--reason", "burnt"}, args[1:]...)...)
		if !strings.Contains(out, "LEFT OUT: region west") || strings.Contains(out, "NOT COMPARED") {
			t.Errorf("%s: %s", args[0], out)
		}
		if audit := w.audit(); !strings.Contains(audit, "drift "+map[string]string{"run": "look", "watch": "watch"}[args[0]]+" without west: burnt") {
			t.Errorf("%s: %s", args[0], audit)
		}
	}
	if raw, err := os.ReadFile(metrics); err != nil || !strings.Contains(string(raw), `lockstep_drift_left_out{region="west"} 1`) {
		t.Errorf("%s, %v", raw, err)
	}
}
