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
