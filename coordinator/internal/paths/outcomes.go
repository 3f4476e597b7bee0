package paths

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file says which results are successes and failures.

// stallAfter is how long a request must have waited in vain to count as stalled.
const stallAfter = time.Second

// laterStepStallsAfter replaces stallAfter once a transaction has begun. Its client often has one deadline for all steps,
// so the step in which that ends may have waited only briefly.
const laterStepStallsAfter = 50 * time.Millisecond

func stallLimit(event txn.Event) time.Duration {
	switch event.(type) {
	case txn.Register, txn.RegisterStep, txn.Submit, txn.Abort, txn.EndWorkflow:
		if !engine.Begins(event) {
			return laterStepStallsAfter
		}
	}
	return stallAfter
}

// Request counts a client's request, and reports whether it has failed or must wait. Reads that succeed are left out, so that polling hides nothing.
func (t *Tracker) Request(key Key, req engine.Request, took time.Duration, err error) (noOutcome bool) {
	refusal, refused := errors.AsType[*txn.Error](err)
	inDoubt := refused && refusal.Code == txn.CodeInDoubt
	gaveUp := errors.Is(err, engine.ErrWaitOver) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	mayWaitLong := req.Want > engine.WantSettled || req.Event == nil && req.Want > engine.WantAccepted
	switch {
	case inDoubt && took < stallAfter: // A slower one may be in doubt because it has timed out.
		t.add(key, outcomes{waiting: 1}, "")
		return true
	case err == nil, refused && !inDoubt:
		if req.Event != nil {
			t.Succeeded(key)
		}
		return false
	case errors.Is(err, engine.ErrStopping), gaveUp && (mayWaitLong || took < stallLimit(req.Event)):
		return false
	case gaveUp:
		err = fmt.Errorf("transaction %s had no result after %v", req.Gid, took.Round(100*time.Millisecond))
	}
	t.Failed(key, err.Error())
	return true
}

// Call counts a branch call. One that was not sent, or that met a moving account, shows as a stalled request if it lasts.
func (t *Tracker) Call(key Key, result engine.CallResult) {
	switch result.Outcome {
	case txn.Done, txn.Refused, txn.Ongoing:
		t.add(key, outcomes{succeeded: 1, hasCommitted: result.Outcome == txn.Done && result.Call.Op != txn.OpCancel}, "")
	case txn.Unknown:
		failure := outcomes{failed: 1}
		if limit := result.Call.Timeout; limit > 0 && result.Took >= limit*9/10 { // The participant may give up first.
			failure.timedOut = 1
		}
		t.add(key, failure, withoutAnswer(result))
	case txn.Stale, txn.Deferred:
	}
}

// transportError matches the texts of calls that got no answer.
var transportError = regexp.MustCompile(`^(dial |read |write |tls: |remote error: tls: )`)

// withoutAnswer describes a failed call for viewers. A participant's answer follows the first colon, and may quote a client's secrets.
func withoutAnswer(result engine.CallResult) string {
	summary, _, quotes := strings.Cut(result.Text, ": ")
	if !quotes || transportError.MatchString(result.Text) {
		return result.Text
	}
	return fmt.Sprintf("%s; lockstep tx show has the details of %s", summary, result.Call.Gid)
}
