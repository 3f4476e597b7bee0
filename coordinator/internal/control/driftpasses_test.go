package control

import (
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile"
)

func TestAPassThatCannotFinishInItsPeriodIsAnIssue(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	pass := reconcile.AccountPass{Began: now.Add(-2 * time.Hour).UnixMilli(), PeriodMillis: (12 * time.Hour).Milliseconds()}
	pass.Cursors = map[string]string{"east": "next"}
	pass.Total = 1000
	after := func(listed int) []Issue {
		pass.Listed = listed
		return issues(nil, "", DriftStatus{Passes: driftPasses(map[string]reconcile.AccountPass{"cards": pass}, now)})
	}
	if got := after(500); len(got) != 0 {
		t.Errorf("a pass on schedule: %+v", got)
	}
	if got := after(100); len(got) != 1 || !strings.Contains(got[0].Summary, "cards takes about 20h0m0s instead of 12h0m0s") {
		t.Errorf("a slow pass: %+v", got)
	}
}

func TestAnUnreadableParticipantIsAnIssueUnlessItIsAllowed(t *testing.T) {
	var drift DriftStatus
	drift.Unreadable = "participant stock in east: its endpoint is gRPC"
	if got := issues(nil, "", drift); len(got) != 1 || !strings.Contains(got[0].Summary, drift.Unreadable) {
		t.Errorf("by default: %+v", got)
	}
	drift.UnreadableAllowed = true
	if got := issues(nil, "", drift); len(got) != 0 {
		t.Errorf("if it is allowed: %+v", got)
	}
}

func TestASweepIsJudgedAsOfTheCheckpointThatStoredIt(t *testing.T) {
	stored := time.UnixMilli(1_800_000_000_000)
	for before, want := range map[time.Duration]time.Duration{30 * time.Second: time.Minute, time.Hour: time.Hour} {
		began := stored.Add(-before).UnixMilli()
		at := reconcile.Checkpoint{At: stored.UnixMilli(), Sweeps: map[string]reconcile.Sweep{"east/pay": {Began: began, Covered: began}}}
		if got := driftLoops(&at, stored.Add(20*time.Minute)); len(got) != 1 || millis(got[0].ExpectedMillis) != want {
			t.Errorf("a sweep that began %v before the checkpoint: %+v, want a round of %v", before, got, want)
		}
	}
}
