package takeover

import (
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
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

// distantParticipant needs 4 seconds for any call, and its breaker is open at first.
type distantParticipant struct{ closes time.Time }

func (p distantParticipant) Start(call *engine.Call, done func(engine.CallResult)) {
	switch {
	case time.Now().Before(p.closes):
		done(engine.CallResult{Call: call, Outcome: txn.Deferred})
	case call.Timeout < 4*time.Second:
		time.AfterFunc(call.Timeout, func() { done(engine.CallResult{Call: call, Outcome: txn.Unknown}) })
	default:
		time.AfterFunc(4*time.Second, func() { done(engine.CallResult{Call: call, Outcome: txn.Done}) })
	}
}

func TestLatencyAndAnOpenBreakerDoNotShrinkThePagesOfABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, owed, began := New(), make([]*post, 4000), time.Now()
		s.Invoker = distantParticipant{began.Add(time.Second)}
		for i := range owed {
			owed[i] = &post{call: &engine.Call{Timeout: 3 * time.Second}}
		}
		s.postPatiently(slices.Clone(owed))
		if failed := slices.ContainsFunc(owed, func(p *post) bool { return !p.done }); failed || time.Since(began) != 17*time.Second {
			t.Errorf("after %v, some calls have failed: %t; want four rounds", time.Since(began), failed)
		}
	})
}

type recordingParticipant chan *engine.Call

func (p recordingParticipant) Start(call *engine.Call, done func(engine.CallResult)) {
	p <- call
	done(engine.CallResult{Call: call, Outcome: txn.Done})
}

func TestAReturnedRegionCancelsWithTheTransactionsHeaders(t *testing.T) {
	s, calls := New(), make(recordingParticipant, 1)
	s.Invoker = calls
	tx := &record.Tx{State: txn.State{Mode: txn.ModeTCC, Branches: []txn.Branch{{ID: "1", Cancel: "http://seats/cancel"}}}}
	tx.State.Opt.Headers = map[string]string{"Authorization": "Bearer 7"}
	if err := s.cancelFrom(t.Context(), engine.Move{}, tx); err != nil || len(calls) != 1 {
		t.Fatalf("%d calls: %v", len(calls), err)
	}
	if call := <-calls; !reflect.DeepEqual(call.Headers, tx.State.Opt.Headers) {
		t.Errorf("the cancel has the headers %v", call.Headers)
	}
}
