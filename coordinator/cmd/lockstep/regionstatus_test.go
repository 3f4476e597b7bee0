package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// TestTheStatusSaysWhatToDoWhereSomethingWaits: every region answers, no operation is under way, and yet payments or decisions wait.
func TestTheStatusSaysWhatToDoWhereSomethingWaits(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.verified()
	hears := func(region string, ms, arbiter int) string {
		return fmt.Sprintf(`{"arbiter_ms": %d, "origins": [{"region": %q, "heard_ms": %d}]}`, arbiter, region, ms)
	}
	for _, c := range []struct{ name, east, west, next, cell string }{
		{"all is well", hears("west", 30, 5), hears("east", 9000, 5), "", "east 9000 ms"},
		{"the link is cut", hears("west", 30, 5), hears("east", 12000, 5), "next: lockstep region verify --context " + w.file + "  # docs/runbooks/link-down.md; west receives no heartbeats from east (last one: 12000 ms)", "east 12000 ms"},
		{"never heard", hears("west", -1, 5), hears("east", 30, 5), "next: lockstep region verify --context " + w.file + "  # docs/runbooks/link-down.md; east receives no heartbeats from west (last one: never)", "west never"},
		{"far behind", hears("west", 30, 5), `{"arbiter_ms": 5, "origins": [{"region": "east", "heard_ms": 200, "lag_ms": 40000, "lag_events": 9}]}`,
			"# docs/runbooks/link-down.md; west is 40000 ms behind east; check that both can reach the Kafka of east", "east 9 events 40000 ms"},
		{"no arbiter", hears("west", 30, 5), hears("east", 30, -1), "# docs/runbooks/link-down.md; west cannot reach the arbiter (last response: never)", "never"},
		{"the arbiter fills up", hears("west", 30, 5), `{"arbiter_ms": 5, "arbiter_percent": 61, "arbiter_full": true, "origins": [{"region": "east", "heard_ms": 12000}]}`,
			"next: lockstep region verify --context " + w.file + "  # docs/runbooks/arbiter-full.md; the arbiter is 61% full", "east 12000 ms"},
		{"a copy's participant is down", hears("west", 30, 5), `{"arbiter_ms": 5, "apply_lag": 7, "apply_stuck": "the effect of g, branch 1, not taken at http://w:1/pay/apply", "origins": []}`,
			"next: lockstep participant list --context " + w.file + "  # docs/runbooks/handover-stuck.md; replicas in west wait for a participant: the effect of g, branch 1, not taken at http://w:1/pay/apply", "7"},
		{"accounts that did not come", hears("west", 30, 5), `{"arbiter_ms": 5, "unadopted": [4, 6], "origins": []}`, "next: lockstep drift run --context " + w.file + "  # docs/runbooks/handover-stuck.md; 2 slots moved to west", ""},
	} {
		w.status("east", c.east)
		w.status("west", c.west)
		out := w.must("region", "status")
		if !strings.Contains(out, c.next) || (c.next == "") == strings.Contains(out, "next:") || !strings.Contains(out, c.cell) || strings.Contains(out, "-1 ms") {
			t.Errorf("%s: want %q and %q in\n%s", c.name, c.next, c.cell, out)
		}
	}
}

func TestAFailedCheckEndsWithTheNextStepOfItsProblem(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must("region", "init")
	w.verified()
	w.status("east", `{"arbiter_ms": 5, "origins": [{"region": "west", "heard_ms": 30}]}`)
	w.status("west", `{"arbiter_ms": 5, "unadopted": [4, 6], "origins": []}`)
	out, code := w.command("region", "status", "--check")
	if code != exitFailure || strings.Contains(out, "next: lockstep region verify") || !strings.Contains(out, "next: lockstep drift run") {
		t.Errorf("it exited with %d:\n%s", code, out)
	}
}

func TestStatusExplainsTheTimesOfScansAndCompaction(t *testing.T) {
	t.Parallel()
	w := left(t)
	store := func(table, key, value string) {
		t.Helper()
		if _, err := w.arbiter.Put(t.Context(), table, arbiter.Row{Key: key, Value: []byte(value), Rev: w.revision(table, key)}); err != nil {
			t.Fatal(err)
		}
	}
	store("retention", "west", `{"before_ms":1000}`)
	w.expect("region status", exitOK, "history in west: entries older than 1970-01-01T00:00:01Z, if any, are compacted (--keep-entries)")

	store("drift-watch", "survivors/all", `{"to":1000,"at":1000}`) // From an earlier failover.
	store("drift-watch", "server/all", `{"to":2000,"at":2000}`)
	store("scanner", "state", `{"scanner":"west-1","paused":true,"without":"east","problem":"no route"}`)
	w.expect("region status", exitOK, "last drift scan without east: none has finished yet; the latest attempt was incomplete: no route")
	store("drift-watch", "survivors/all", `{"to":3000,"at":3000}`)
	w.expect("region status", exitOK, "last drift scan: 1970-01-01T00:00:02Z", "counts only scans of all regions",
		"last drift scan without east: 1970-01-01T00:00:03Z", "verified up to: 1970-01-01T00:00:02Z")
}

func TestARecoveryEndsWithWhatTheCheckStillWaitsFor(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	if err := (&contextFile{Context: "regions.yaml"}).printRecovered(&linePrinter{e: &env{out: &out}}, "east"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"region east has recovered\n", "may still exit with 1, until the drift scanner", "next: lockstep region status --check --context regions.yaml"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, &out)
		}
	}
}
