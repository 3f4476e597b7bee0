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
	return drainAccounts(n, n, answerAt)
}

func drainAccounts(n, accounts int, answerAt func() time.Time) (timedOut int64, took time.Duration) {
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
	for i := range n {
		all.Add(1)
		p.start(&engine.Call{URL: "http://wallet/apply", Timeout: time.Second, AccountSlot: i % accounts}, false, func(r engine.CallResult) {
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

func TestASlowParticipantThatFinishesAbandonedCallsIsNotSwamped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, cost = 2000, 50 * time.Millisecond
		var free time.Time
		var longestQueue time.Duration
		timedOut, took := drain(calls, func() time.Time {
			queue := max(time.Until(free), 0) + cost
			longestQueue = max(longestQueue, queue)
			free = time.Now().Add(queue)
			return free
		})
		if timedOut > calls/3 || longestQueue > 3*time.Second || took > calls*cost*11/10 {
			t.Errorf("%d calls timed out, the queue reached %v, and the backlog took %v", timedOut, longestQueue, took)
		}
	})
}

func TestAnAccountThatHangsDoesNotNarrowItsLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, took := drainAccounts(10*minInFlight, 1, func() time.Time { return time.Now().Add(time.Hour) }); took != 10*time.Second {
			t.Errorf("ten rounds of timeouts took %v", took)
		}
	})
}
