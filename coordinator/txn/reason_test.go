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
