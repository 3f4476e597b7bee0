package balance

import (
	"container/list"
	"net/http"
	"sync"
	"time"
)

const (
	// burstLimit is the number of concurrent requests that are admitted until they turn out to be slow.
	burstLimit = 256
	// minLimit keeps batches large enough for the service to reach its capacity.
	minLimit = 32
	// admissionWindow is the period over which the rate of completed requests is measured.
	admissionWindow = time.Second
)

// admission refuses the requests that would only queue. It admits as many at once as the service has lately completed within the
// target time, so an admitted request takes about that long at any offered load. It is safe for concurrent use.
type admission struct {
	target time.Duration
	now    func() time.Time

	mu sync.Mutex
	// active has the start times of the requests that count against limit, oldest first.
	active list.List
	limit  int
	// completed and fastest describe the successful requests since windowStart.
	windowStart time.Time
	completed   int
	fastest     time.Duration
}

func newAdmission(target time.Duration) *admission {
	return &admission{target: target, now: time.Now, limit: burstLimit}
}

// guard sends each request to next or to refuse. Without a target it admits all.
func (a *admission) guard(next, refuse http.Handler) http.Handler {
	if a.target <= 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ticket := a.enter()
		if ticket == nil {
			w.Header().Set("Retry-After", "1")
			refuse.ServeHTTP(w, r)
			return
		}
		recorder := &statusRecorder{ResponseWriter: w}
		defer func() {
			a.leave(ticket, recorder.status == http.StatusOK || recorder.status == http.StatusUnprocessableEntity)
		}()
		next.ServeHTTP(recorder, r)
	})
}

// enter returns nil if the request must be refused.
func (a *admission) enter() *list.Element {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.now()
	a.adjust(now)
	if a.active.Len() >= a.limit {
		return nil
	}
	return a.active.PushBack(now)
}

// leave ends a request. decided means that it got an outcome.
func (a *admission) leave(ticket *list.Element, decided bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	start := a.active.Remove(ticket).(time.Time)
	if !decided {
		return
	}
	if took := a.now().Sub(start); a.completed == 0 || took < a.fastest {
		a.fastest = took
	}
	a.completed++
	// A request that a much later one has overtaken waits for its own account or region. It must not keep others out.
	for oldest := a.active.Front(); oldest != nil && start.Sub(oldest.Value.(time.Time)) > a.target/2; oldest = a.active.Front() {
		a.active.Remove(oldest)
	}
}

// adjust sets the limit once for each window. Only a queue makes even the fastest request slow.
func (a *admission) adjust(now time.Time) {
	elapsed := now.Sub(a.windowStart)
	if elapsed < admissionWindow {
		return
	}
	least := burstLimit
	if a.completed > 0 && a.fastest > a.target/2 && elapsed < 2*admissionWindow {
		least = minLimit
	}
	a.limit = max(least, int(float64(a.completed)*a.target.Seconds()/elapsed.Seconds()))
	a.windowStart = now
	a.completed = 0
}

type statusRecorder struct {
	http.ResponseWriter
	status int
}

func (r *statusRecorder) WriteHeader(status int) {
	r.status = status
	r.ResponseWriter.WriteHeader(status)
}
