package txn

import (
	"testing"
	"time"
)

func TestTheReasonNamesTheTimeoutAndTheLastError(t *testing.T) {
	t.Parallel()
	fails := func(id BranchID) Event {
		return Reply{At: t0, Epoch: 1, Branch: id, Op: OpTry, Attempt: 1, Outcome: Unknown, Text: "bad payload"}
	}
	late := Tick{At: t0 + DefaultTimeout.Milliseconds(), Epoch: 1}
	for want, events := range map[string][]Event{
		"Timeout after 35 seconds; last error of branch receive: bad payload":                         {twoBranchPayment(Options{}), fails("receive"), late},
		"Timeout after 0.5 seconds; the try of branch pay did not complete":                           {twoBranchPayment(Options{Timeout: 500 * time.Millisecond}), late},
		"RetryCount is greater than RetryLimit, RetryLimit: 1; last error of branch pay: bad payload": {twoBranchPayment(Options{RetryLimit: 1}), fails("receive"), fails("pay")},
		"Timeout after 0 seconds": {Prepare{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC}}, late}, // DTM's protocol
	} {
		if got := mustStep(gidState("g"), events...).Reason; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnAbortedExecuteHasItsCause(t *testing.T) {
	refusal := func(cause string, isInconclusive bool) Event {
		return Reply{At: t0, Epoch: 1, Branch: "pay", Op: OpTry, Attempt: 1, Outcome: Refused, Text: "no", Report: Report{Cause: cause}, Recovering: isInconclusive, Promoted: isInconclusive}
	}
	withheld := refusal("no_funds", true)
	ownReason := mustStep(gidState("g"), twoBranchPayment(Options{}), withheld).Reason
	for name, c := range map[string]struct {
		events []Event
		want   string
	}{
		"a refusal":               {[]Event{refusal("no_funds", false)}, "no_funds"},
		"an older participant":    {[]Event{refusal("", false)}, CauseUnspecified},
		"a malformed cause":       {[]Event{refusal("a\xffb", false)}, CauseUnspecified},
		"a refusal during a stop": {[]Event{Stop{At: t0, Epoch: 1}, refusal("no_funds", false), Retry{At: t0, Epoch: 1}}, "no_funds"},
		"a timeout":               {[]Event{Tick{At: t0 + DefaultTimeout.Milliseconds(), Epoch: 1}}, CauseTimedOut},
		"a client's abort":        {[]Event{Abort{At: t0, Epoch: 1, Reason: "no_funds"}}, CauseAborted},
		"a released abort":        {[]Event{withheld, Resolve{At: t0, Epoch: 1, Reason: ownReason}}, "no_funds"},
		"an operator's abort":     {[]Event{withheld, Resolve{At: t0, Epoch: 1, Reason: "ticket", ByOperator: true}}, CauseAborted},
		"a failed region's abort": {[]Event{withheld, Resolve{At: t0, Epoch: 1, Reason: "theirs", Cause: "frozen"}}, "frozen"},
		"a proven commit":         {[]Event{withheld, Resolve{At: t0, Epoch: 1, Reason: "confirmed", Commit: true}}, ""},
	} {
		s := mustStep(mustStep(gidState("g"), twoBranchPayment(Options{})), c.events...)
		if got := s.Labels[CauseLabel]; got != c.want || !s.Phase.Decided() {
			t.Errorf("%s: it is %s with the cause %q, want %q", name, s.Phase, got, c.want)
		}
	}
}
