package applier

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

type invokerFunc func(*engine.Call, func(engine.CallResult))

func (f invokerFunc) Start(c *engine.Call, done func(engine.CallResult)) { f(c, done) }

// drain makes n calls with a timeout of one second. answerAt says when the participant answers a call that arrives now.
func drain(n int, answerAt func() time.Time) (timedOut int64, took time.Duration) {
	var mu sync.Mutex
	p := &pacer{lanes: map[laneKey]*lane{}, invoker: invokerFunc(func(c *engine.Call, done func(engine.CallResult)) {
		mu.Lock()
		defer mu.Unlock()
		wait, outcome := time.Until(answerAt()), txn.Done
		if wait > c.Timeout {
			wait, outcome = c.Timeout, txn.Unknown
		}
		time.AfterFunc(wait, func() { done(engine.CallResult{Outcome: outcome}) })
	})}
	var all sync.WaitGroup
	var failed atomic.Int64
	began := time.Now()
	for range n {
		all.Add(1)
		p.start(&engine.Call{URL: "http://wallet/apply", Timeout: time.Second}, false, func(r engine.CallResult) {
			if r.Outcome != txn.Done {
				failed.Add(1)
			}
			all.Done()
		})
	}
	all.Wait()
	return failed.Load(), time.Since(began)
}

func TestABacklogDoesNotOverloadASerialParticipant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free, served := time.Now(), 0
		timedOut, took := drain(5000, func() time.Time {
			cost := 2 * time.Millisecond
			if served++; served > 2500 {
				cost = 4 * time.Millisecond
			}
			free = free.Add(cost)
			return free
		})
		if want := 2500 * 6 * time.Millisecond; timedOut != 0 || took != want {
			t.Errorf("%d calls timed out, and the backlog took %v instead of %v", timedOut, took, want)
		}
	})
}

func TestADistantParticipantGetsManyCallsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timedOut, took := drain(20_000, func() time.Time { return time.Now().Add(100 * time.Millisecond) })
		if timedOut != 0 || took > 2*time.Second {
			t.Errorf("%d calls timed out, and the backlog took %v", timedOut, took)
		}
	})
}
