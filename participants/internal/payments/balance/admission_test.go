package balance

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

const admissionTarget = 1500 * time.Millisecond

// guarded is a service behind its admission, which completes one request in each serviceTime. Tests run it on synctest's clock.
type guarded struct {
	handler http.Handler
}

func newGuarded(t *testing.T, target, serviceTime time.Duration) guarded {
	a, worker := newAdmission(target), make(chan struct{}, 1)
	serve := func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil || int64(len(body)) != r.ContentLength {
			t.Errorf("the service got the body %q: %v", body, err)
		}
		_, err := handle(r.Context(), nil, "", func(context.Context, *pass) (bool, error) {
			switch r.URL.Path {
			case "/moving":
				return false, core.ErrBusy
			case "/stuck":
				time.Sleep(time.Minute)
				return false, context.DeadlineExceeded
			}
			worker <- struct{}{}
			time.Sleep(serviceTime)
			<-worker
			return true, nil
		})
		if err != nil {
			w.WriteHeader(http.StatusConflict)
			return
		}
		w.WriteHeader(http.StatusOK)
	}
	refuse := func(w http.ResponseWriter, _ *http.Request) {
		if w.Header().Get("Retry-After") != "1" {
			t.Error("a refusal has no Retry-After")
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	return guarded{a.guard(http.HandlerFunc(serve), http.HandlerFunc(refuse))}
}

func (g guarded) post(path, body string) int {
	w := httptest.NewRecorder()
	g.handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)))
	return w.Code
}

// offer sends a request every 2 ms, and returns the durations of all but the first warmUp, by status.
func (g guarded) offer(warmUp, measured int, path func(n int) string) map[int][]time.Duration {
	var mu sync.Mutex
	var all sync.WaitGroup
	took := map[int][]time.Duration{}
	for n := range warmUp + measured {
		time.Sleep(2 * time.Millisecond)
		all.Go(func() {
			began := time.Now()
			status := g.post(path(n), fmt.Sprint(n))
			mu.Lock()
			defer mu.Unlock()
			if n >= warmUp {
				took[status] = append(took[status], time.Since(began))
			}
		})
	}
	all.Wait()
	return took
}

func TestOverloadIsRefusedAndCapacityIsKept(t *testing.T) {
	for _, serviceTime := range []time.Duration{5 * time.Millisecond, 25 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			took := newGuarded(t, admissionTarget, serviceTime).offer(5000, 5000, func(int) string { return "/" })
			completed, longest, refusal := len(took[200]), slices.Max(took[200]), slices.Max(took[503])
			if capacity := int(10 * time.Second / serviceTime); completed < capacity*99/100 || longest > admissionTarget*11/10+queueWait || refusal > queueWait {
				t.Errorf("capacity %d: %d completed, the longest took %v, and the longest refusal %v", capacity, completed, longest, refusal)
			}
		})
	}
}

func TestWithoutATargetEveryRequestIsAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if took := newGuarded(t, 0, time.Second).offer(0, 1000, func(int) string { return "/" }); len(took[200]) != 1000 {
			t.Errorf("%d requests were refused", len(took[503]))
		}
	})
}

func TestStuckRequestsDoNotKeepOthersOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		took := newGuarded(t, admissionTarget, time.Millisecond).offer(0, 4000, func(n int) string { return []string{"/", "/stuck"}[n%2] })
		if len(took[200]) != 2000 {
			t.Errorf("%d refused, %d completed", len(took[503]), len(took[200]))
		}
	})
}

func TestRequestsForAMovingSlotLeaveTheirPlacesAndAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const moving = maxAside + 100
		g := newGuarded(t, admissionTarget, time.Millisecond)
		for range 2 {
			took := g.offer(0, moving+10, func(n int) string { return []string{"/moving", "/"}[n/moving] })
			waited := slices.DeleteFunc(took[409], func(d time.Duration) bool { return d == 0 })
			if len(took[200]) != 10 || len(waited) != maxAside {
				t.Errorf("%d refused, %d completed, %d waited for the slot", len(took[503]), len(took[200]), len(waited))
			}
		}
	})
}

func TestClientsThatRetryAreServedInTurn(t *testing.T) {
	const clients, serviceTime = 1024, 20 * time.Millisecond
	const round = clients * serviceTime
	synctest.Test(t, func(t *testing.T) {
		g, end := newGuarded(t, admissionTarget, serviceTime), time.Now().Add(2*time.Minute)
		slowest := make([]time.Duration, clients)
		var all sync.WaitGroup
		var orders atomic.Int64
		for client := range clients {
			all.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(client)))
				jitter := func() time.Duration { return time.Duration(random.Int64N(int64(100 * time.Millisecond))) }
				for time.Sleep(10 * jitter()); time.Now().Before(end); time.Sleep(jitter()) {
					began, order := time.Now(), fmt.Sprint(orders.Add(1))
					path, body := "/v1/payments", order
					if client%2 == 0 {
						path, body = "/v1/orders/"+order+"/cancel", ""
					}
					for g.post(path, body) != http.StatusOK {
						time.Sleep(time.Second + jitter())
					}
					slowest[client] = max(slowest[client], time.Since(began))
				}
			})
		}
		all.Wait()
		t.Logf("the slowest of %d requests took %v", orders.Load(), slices.Max(slowest))
		if slices.Max(slowest) > round*5/4 {
			t.Errorf("serving every client once takes only %v", round)
		}
	})
}

func TestAgesAreBoundedAndOutlastAFlood(t *testing.T) {
	var ages requestAges
	start := time.Now()
	for id := range requestID(5 * generationSize) {
		now := start.Add(time.Duration(id) * time.Microsecond)
		ages.firstSeen(id, now)
		if id%(generationSize/2) == 0 && !ages.firstSeen(0, now).Equal(start) {
			t.Fatalf("a request that retries has lost its age after %d others", id)
		}
	}
	if kept := len(ages.newer) + len(ages.older); kept > 2*generationSize {
		t.Errorf("%d ages are kept", kept)
	}
}
