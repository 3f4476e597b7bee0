package balance

import (
	"container/list"
	"context"
	"net/http"
	"slices"
	"sort"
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
	// queueWait is how long a request waits for a place before it is refused. Places come free in batches, so a refusal
	// without a wait would admit whichever request happened to arrive next.
	queueWait = 500 * time.Millisecond
	// maxAside bounds the requests that have left their places to wait for an account.
	maxAside = 1024
)

// admission refuses the requests that would only queue. It admits as many at once as the service has lately completed within the
// target time, so an admitted request takes about that long at any offered load. A free place goes to the oldest waiting request,
// and a retry is as old as its first attempt. It is safe for concurrent use.
type admission struct {
	target time.Duration

	mu sync.Mutex
	// active has the tickets that count against limit, in the order of their admission.
	active list.List
	limit  int
	// waiting has at most limit tickets, oldest first.
	waiting []*ticket
	ages    requestAges
	aside   int
	// completed and fastest describe the successful requests since windowStart.
	windowStart time.Time
	completed   int
	fastest     time.Duration
}

// ticket is one request's claim to a place. The admission's mutex guards its fields.
type ticket struct {
	admission             *admission
	firstSeen, admittedAt time.Time
	// answered is closed when a waiting ticket is admitted or displaced.
	answered chan struct{}
	// place is nil until the ticket is admitted.
	place   *list.Element
	isAside bool
}

type ticketKey struct{}

func newAdmission(target time.Duration) *admission {
	return &admission{target: target, limit: burstLimit}
}

// guard sends each request to next or to refuse. Without a target it admits all.
func (a *admission) guard(next, refuse http.Handler) http.Handler {
	if a.target <= 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t := &ticket{admission: a}
		if !a.enter(t) && !a.await(r.Context(), t, identify(r)) {
			w.Header().Set("Retry-After", "1")
			refuse.ServeHTTP(w, r)
			return
		}
		recorder := &statusRecorder{ResponseWriter: w}
		defer func() {
			a.leave(t, recorder.status == http.StatusOK || recorder.status == http.StatusUnprocessableEntity)
		}()
		next.ServeHTTP(recorder, r.WithContext(context.WithValue(r.Context(), ticketKey{}, t)))
	})
}

// enter admits a request if a place is free and no other request waits.
func (a *admission) enter(t *ticket) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.admitWaiting()
	if a.active.Len() >= a.limit {
		return false
	}
	a.admit(t)
	return true
}

func (a *admission) admit(t *ticket) {
	t.admittedAt = time.Now()
	t.place = a.active.PushBack(t)
}

func (a *admission) admitWaiting() {
	a.adjust(time.Now())
	for len(a.waiting) > 0 && a.active.Len() < a.limit {
		a.admit(a.waiting[0])
		close(a.waiting[0].answered)
		a.waiting = a.waiting[1:]
	}
}

// await reports whether a request gets a place within queueWait.
func (a *admission) await(ctx context.Context, t *ticket, id requestID) bool {
	a.enqueue(t, id)
	select {
	case <-t.answered:
	case <-time.After(queueWait):
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if t.place == nil {
		a.waiting = slices.DeleteFunc(a.waiting, func(other *ticket) bool { return other == t })
		return false
	}
	a.ages.forget(id) // It has had its turn. A client that polls must not stay ahead of all others.
	return true
}

// enqueue displaces the youngest tickets from a full queue.
func (a *admission) enqueue(t *ticket, id requestID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t.firstSeen = a.ages.firstSeen(id, time.Now())
	t.answered = make(chan struct{})
	at := sort.Search(len(a.waiting), func(i int) bool { return a.waiting[i].firstSeen.After(t.firstSeen) })
	a.waiting = slices.Insert(a.waiting, at, t)
	a.admitWaiting()
	kept := min(len(a.waiting), a.limit)
	for _, displaced := range a.waiting[kept:] {
		close(displaced.answered)
	}
	a.waiting = a.waiting[:kept]
}

// stepAside frees the place of a request that must wait for a moving or busy account. It reports false if too many already wait.
func stepAside(ctx context.Context) bool {
	t, isGuarded := ctx.Value(ticketKey{}).(*ticket)
	if !isGuarded {
		return true
	}
	a := t.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	if !t.isAside && a.aside < maxAside {
		t.isAside = true
		a.aside++
		a.active.Remove(t.place)
		a.admitWaiting()
	}
	return t.isAside
}

// leave ends a request. decided means that it got an outcome.
func (a *admission) leave(t *ticket, decided bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.active.Remove(t.place)
	if t.isAside {
		a.aside--
	}
	if decided {
		a.noteCompletion(t.admittedAt)
	}
	a.admitWaiting()
}

func (a *admission) noteCompletion(start time.Time) {
	if took := time.Since(start); a.completed == 0 || took < a.fastest {
		a.fastest = took
	}
	a.completed++
	// A request that a much later one has overtaken waits for its own account or region. It must not keep others out.
	for oldest := a.active.Front(); oldest != nil && start.Sub(oldest.Value.(*ticket).admittedAt) > a.target/2; oldest = a.active.Front() {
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
