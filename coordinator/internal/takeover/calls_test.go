package takeover

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// slowParticipant lets all calls time out if more than 100 arrive together.
type slowParticipant struct{ waiting atomic.Int64 }

func (p *slowParticipant) Start(call *engine.Call, done func(engine.CallResult)) {
	p.waiting.Add(1)
	time.AfterFunc(time.Second, func() {
		result := engine.CallResult{Call: call, Outcome: txn.Done}
		if p.waiting.Load() > 100 {
			result.Outcome = txn.Unknown
		}
		time.Sleep(time.Second)
		p.waiting.Add(-1)
		done(result)
	})
}

func TestABacklogIsPostedToAParticipantThatCannotAnswerALargePage(t *testing.T) {
	for _, count := range []int{500, 4000} {
		synctest.Test(t, func(t *testing.T) {
			s, owed := New(), make([]*post, count)
			s.Invoker = &slowParticipant{}
			for i := range owed {
				owed[i] = &post{call: &engine.Call{}}
			}
			if left := s.postAll(owed); len(left) > 0 {
				t.Errorf("%d of %d calls failed, and would block their accounts", len(left), count)
			}
		})
	}
}
