package applier

import (
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

type sentGids struct{ gids []txn.Gid }

func (s *sentGids) Start(call *engine.Call, done func(engine.CallResult)) {
	s.gids = append(s.gids, call.Gid)
	done(engine.CallResult{Call: call, Outcome: txn.Done})
}

func TestTheApplierRepeatsOnlyWhatATakeoverHasNotPosted(t *testing.T) {
	sent, answered := &sentGids{}, 0
	a := New(Config{Invoker: sent})
	calls := []*engine.Call{{URL: "http://a/apply", Gid: "posted"}, {URL: "http://a/apply", Gid: "failed"}, {URL: "http://b/apply", Gid: "elsewhere"}}
	a.Yield(calls[:2], func() []*engine.Call {
		for _, call := range calls {
			a.pacer.start(call, false, func(engine.CallResult) { answered++ })
		}
		return calls[:1]
	})
	if !slices.Equal(sent.gids, []txn.Gid{"elsewhere", "failed"}) || answered != 3 {
		t.Errorf("sent %v; %d calls were answered", sent.gids, answered)
	}
}
