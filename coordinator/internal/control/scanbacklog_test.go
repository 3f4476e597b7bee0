package control

import (
	"strings"
	"testing"
	"time"
)

func TestVerificationThatIsMissingOrTooOldIsAnIssue(t *testing.T) {
	now := time.UnixMilli(1e12)
	for _, c := range []struct {
		age   time.Duration
		state scannerState
		want  string
	}{
		{time.Minute, scannerState{Scanner: "east-1"}, ""},
		{5 * time.Minute, scannerState{Scanner: "east-1", IntervalMillis: 120_000}, ""},
		{3 * time.Minute, scannerState{Scanner: "east-1"}, "the last 3m0s are not verified"},
		{3 * time.Minute, scannerState{Scanner: "east-1", Paused: true}, "paused"},
		{3 * time.Minute, scannerState{Scanner: "west-1", Paused: true, Without: "east"}, "east has not recovered; the other regions are scanned"},
		{3 * time.Minute, scannerState{Scanner: "west-1", Paused: true, Without: "east", Problem: "no route"}, "incomplete: no route"},
		{3 * time.Minute, scannerState{Scanner: "east-1", Capped: true}, "remove --drift-scan-share"},
		{now.Sub(time.UnixMilli(0)), scannerState{}, "no transaction has been verified"},
	} {
		drift := DriftStatus{VerifiedMillis: now.Add(-c.age).UnixMilli(), scannerState: c.state}
		drift.Unverified = drift.unverified(now)
		found := issues(nil, "", drift)
		if (len(found) == 0) != (c.want == "") || len(found) > 0 && !strings.Contains(found[0].Summary, c.want) {
			t.Errorf("%v old with %+v: %v, want %q", c.age, c.state, found, c.want)
		}
	}
}

func TestVerificationAfterARecoverySaysWhatItWaitsFor(t *testing.T) {
	now := time.UnixMilli(1e12)
	for _, c := range []struct {
		state scannerState
		want  string
		next  ActionKind
	}{
		{scannerState{Scanner: "east-1", Paused: true, IntervalMillis: 10_000}, "resumes automatically 10s after the last move", ShowStatus},
		{scannerState{Scanner: "east-1"}, "clears when the background scanner has compared them", ShowStatus},
		{scannerState{Scanner: "east-1", Problem: "no route"}, "incomplete", ScanDrift},
	} {
		drift := DriftStatus{VerifiedMillis: now.Add(-time.Hour).UnixMilli(), scannerState: c.state}
		drift.Unverified = drift.unverified(now)
		found := (&Status{Issues: issues(nil, "", drift)}).NeedsAction(now)
		if len(found) == 0 || !strings.Contains(found[0].Summary, c.want) || found[0].Action.Kind != c.next {
			t.Errorf("%+v: %v, want %q and the next step %s", c.state, found, c.want, c.next)
		}
	}
}
