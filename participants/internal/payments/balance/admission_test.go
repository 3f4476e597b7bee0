package balance

import (
	"container/list"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

const admissionTarget = 1500 * time.Millisecond

// simulate offers a request every millisecond to a queue that serves one every serviceTime. Every stuckEvery-th request never ends.
// It returns the refusals, completions and longest wait after the first 10 of 20 seconds.
func simulate(serviceTime time.Duration, stuckEvery int) (refused, completed int, longest time.Duration) {
	a, start := newAdmission(admissionTarget), time.Unix(0, 0)
	now := start
	a.now = func() time.Time { return now }
	var queue []*list.Element
	for tick := 1; tick <= 20_000; tick++ {
		elapsed := time.Duration(tick) * time.Millisecond
		now = start.Add(elapsed)
		if tick == 10_000 {
			refused, completed, longest = 0, 0, 0
		}
		if ticket := a.enter(); ticket == nil {
			refused++
		} else if tick%stuckEvery != 0 {
			queue = append(queue, ticket)
		}
		if len(queue) > 0 && elapsed%serviceTime == 0 {
			longest = max(longest, now.Sub(queue[0].Value.(time.Time)))
			a.leave(queue[0], true)
			queue = queue[1:]
			completed++
		}
	}
	return refused, completed, longest
}

func TestOverloadIsRefusedAndCapacityIsKept(t *testing.T) {
	for _, serviceTime := range []time.Duration{5 * time.Millisecond, 25 * time.Millisecond} {
		refused, completed, longest := simulate(serviceTime, 1<<30)
		if capacity := int(10 * time.Second / serviceTime); refused == 0 || completed < capacity || longest > admissionTarget*11/10 {
			t.Errorf("capacity %d: %d refused, %d completed, the longest took %v", capacity, refused, completed, longest)
		}
	}
}

func TestStuckRequestsDoNotKeepOthersOut(t *testing.T) {
	if refused, completed, _ := simulate(time.Millisecond, 4); refused > 0 || completed < 7500 {
		t.Errorf("%d refused, %d completed", refused, completed)
	}
}

func TestARefusalSaysWhenToRetry(t *testing.T) {
	answer := func(status int) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
	}
	for target, want := range map[time.Duration]int{admissionTarget: 503, 0: 200} {
		a, w := newAdmission(target), httptest.NewRecorder()
		for range burstLimit {
			a.enter()
		}
		a.guard(answer(200), answer(503)).ServeHTTP(w, httptest.NewRequest("POST", "/v1/payments", nil))
		if w.Code != want || (w.Header().Get("Retry-After") != "") != (want == 503) {
			t.Errorf("target %v: %d %v", target, w.Code, w.Header())
		}
	}
}
