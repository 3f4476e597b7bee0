package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/callcount"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestOnlyAnUnansweredRequestCountsAgainstARegion(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ got, want callcount.Outcome }{
		"a call that is done":     {outcomeOfCall(engine.CallResult{Outcome: txn.Done}), callcount.Succeeded},
		"a refused call":          {outcomeOfCall(engine.CallResult{Outcome: txn.Refused}), callcount.Succeeded},
		"a call with an error":    {outcomeOfCall(engine.CallResult{Outcome: txn.Unknown}), callcount.Neutral},
		"a stale call":            {outcomeOfCall(engine.CallResult{Outcome: txn.Stale}), callcount.Neutral},
		"a deferred call":         {outcomeOfCall(engine.CallResult{Outcome: txn.Deferred}), callcount.Neutral},
		"an unanswered call":      {outcomeOfCall(engine.CallResult{Outcome: txn.Unknown, Unanswered: true}), callcount.Failed},
		"a read":                  {outcomeOfRead(nil), callcount.Succeeded},
		"a read with an error":    {outcomeOfRead(errors.New("HTTP status 500")), callcount.Neutral},
		"a read that is given up": {outcomeOfRead(&url.Error{Err: context.Canceled}), callcount.Neutral},
		"an unanswered read":      {outcomeOfRead(fmt.Errorf("read: %w", &url.Error{Err: io.EOF})), callcount.Failed},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %d, want %d", name, c.got, c.want)
		}
	}
}

func TestAProbeFailsOnlyIfAFailoverWouldHelp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		probe   health.Component
		cause   survival.Cause
		outcome callcount.Outcome
	}{
		"up":         {health.Component{Up: true}, survival.Works, callcount.Succeeded},
		"overloaded": {health.Component{Overloaded: true}, survival.Works, callcount.Succeeded},
		"down":       {health.Component{}, survival.Down, callcount.Failed},
		"timed out":  {health.Component{HasTimedOut: true}, survival.TimedOut, callcount.Failed},
		"restored":   {health.Component{Store: string(storecheck.Behind)}, survival.Outdated, callcount.Failed},
	} {
		if cause, outcome := judgeProbe(&c.probe); cause != c.cause || outcome != c.outcome {
			t.Errorf("%s: got %q and %d, want %q and %d", name, cause, outcome, c.cause, c.outcome)
		}
	}
}

func TestHalfOfTheSlotsAreNotMost(t *testing.T) {
	t.Parallel()
	for own, want := range map[int]bool{0: false, slot.Count / 2: false, slot.Count/2 + 1: true, slot.Count: true} {
		homeOf := func(n int) string { return map[bool]string{true: "east", false: "west"}[n < own] }
		if got := hasMostSlots("east", homeOf); got != want {
			t.Errorf("with %d slots: got %t", own, got)
		}
	}
}
