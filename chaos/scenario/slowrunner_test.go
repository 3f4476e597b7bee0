package scenario

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

func TestOnlyInconclusiveScenariosAreRepeated(t *testing.T) {
	for _, tc := range []struct {
		result   Result
		attempts int
	}{
		{Result{Verdict: check.Passed}, 1},
		{Result{Verdict: check.Failed}, 1},
		{Result{Verdict: check.Inconclusive, Harness: "the handover is stuck"}, 1},
		{Result{Verdict: check.Inconclusive}, 3},
	} {
		attempts := 0
		got := repeatInconclusive(t.Context(), Options{Participant: &proc.Participant{}, Shared: true, Say: t.Logf}, func(Options) Result {
			attempts++
			return tc.result
		})
		if attempts != tc.attempts || got.Verdict != tc.result.Verdict {
			t.Errorf("%s %s: %s after %d attempts, want %d", tc.result.Verdict, tc.result.Harness, got.Verdict, attempts, tc.attempts)
		}
	}
}

func TestOnlyAnAbortedHandoverIsInconclusive(t *testing.T) {
	var res Result
	for _, err := range []error{errors.New("no such program"), &fault.Broken{Err: fault.ErrAborted}} {
		if res.unlessAborted(err) == nil {
			t.Errorf("%v was excused", err)
		}
	}
	err := res.unlessAborted(fmt.Errorf("recover: %w", fault.ErrAborted))
	if res.Settle(); err != nil || res.Verdict != check.Inconclusive {
		t.Errorf("an aborted handover is %s, with the error %v", res.Verdict, err)
	}
}
