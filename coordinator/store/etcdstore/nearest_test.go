package etcdstore

import (
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestRequestsFollowTheFastestMembers(t *testing.T) {
	p := &nearestPicker{mu: &sync.Mutex{}, ready: []readyMember{{latency: &latency{}}, {latency: &latency{}}, {latency: &latency{}}}}
	now := time.Now()
	const leaderless = 0
	for _, c := range []struct{ millis, want [3]int }{
		{[3]int{80, 240, 240}, [3]int{28, 1, 1}},
		{[3]int{leaderless, 240, 160}, [3]int{1, 1, 28}},
		{[3]int{1, 2, 3}, [3]int{10, 10, 10}},
	} {
		var got [3]int
		for range 2 { // The first period finds the change.
			got, now = [3]int{}, now.Add(retryFarAfter)
			for range 30 {
				now = now.Add(time.Millisecond)
				i := slices.Index(p.ready, p.next(now))
				got[i]++
				var err error
				if c.millis[i] == leaderless {
					err = rpctypes.ErrGRPCNoLeader
				}
				p.ready[i].add(time.Duration(c.millis[i])*time.Millisecond, err)
			}
		}
		if got != c.want {
			t.Errorf("at %v ms, the members got %v requests, want %v", c.millis, got, c.want)
		}
	}
}

func TestAMemberThatRefusesIsNotTheFastest(t *testing.T) {
	for _, refusal := range []error{rpctypes.ErrGRPCNotSupportedForLearner, rpctypes.ErrGRPCRequestTooManyRequests} {
		var l latency
		if l.add(time.Millisecond, refusal); l.least() != unavailable {
			t.Errorf("after %v, the latency is %v", refusal, l.least())
		}
	}
}
