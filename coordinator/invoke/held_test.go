package invoke

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestHeldCallsLeaveTogetherAndFirst(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"another call", "a flush", "the deadline", "the end"} {
		b, v, r := newBatcher(t), newInvoker(t, Config{}), newResults()
		if cause != "the deadline" {
			v.shareWait = time.Hour
		}
		b.meet(t, v)
		held := member(b, 0)
		held.MayWait = true
		v.Start(held, r.done)
		other := newBatcher(t)
		other.meet(t, v)
		wantSizes, want := []int{1}, txn.Done
		switch cause {
		case "another call":
			wantSizes = []int{2}
			v.Start(member(b, 1), r.done)
		case "a flush":
			v.Flush()
		case "the end":
			wantSizes, want = nil, txn.Unknown
			v.Close()
		}
		first := r.next(t)
		if sizes, _ := b.seen(); first.Call != held || first.Outcome != want || !slices.Equal(sizes, wantSizes) {
			t.Errorf("after %s: batches of %v, and first %+v", cause, sizes, first)
		}
	}
}
