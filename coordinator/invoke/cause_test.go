package invoke

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/branch/batchpb"
)

func TestARefusalCarriesItsCause(t *testing.T) {
	v := newInvoker(t, Config{})
	for want, refusal := range map[string]error{
		"no_funds":           fmt.Errorf("%w: %w", barrier.ErrRefused, barrier.Cause("no_funds")),
		barrier.CauseRefused: fmt.Errorf("%w: no_funds", barrier.ErrRefused),
	} {
		participant := httptest.NewServer(branch.Serve(barrier.OpTry, func(context.Context, *barrier.Call, []byte) error { return refusal }, nil))
		t.Cleanup(participant.Close)
		call := callTo(participant.URL)
		call.Op, call.OpWord, call.Slot, call.Epoch = txn.OpTry, barrier.OpTry, barrier.SlotOf(string(call.Gid)), 1
		if got := one(t, v, call); got.Outcome != txn.Refused || got.Report.Cause != want {
			t.Errorf("got %+v, want the cause %s", got, want)
		}
	}

	b := newBatcher(t)
	b.answer = func(*batchpb.BranchCall) *batchpb.BranchAnswer {
		return &batchpb.BranchAnswer{Status: http.StatusConflict, Cause: "no_funds"}
	}
	b.meet(t, v)
	if got := one(t, v, member(b, 0)); got.Outcome != txn.Refused || got.Report.Cause != "no_funds" {
		t.Errorf("in a batch: %+v", got)
	}
}
