package branch

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/workhealth"
)

// This file tells coordinators whether the participant can write, and what its own clients experience.

const (
	healthPath = protocol.Health
	// stallAfter is how long a client must have waited in vain for its request to count as stalled.
	stallAfter = time.Second
	// causeBytesMax holds a usual problem document whole. Coordinators shorten what they show.
	causeBytesMax = 2000
)

// clientCounts are the outcomes of this process since it started.
type clientCounts struct {
	mu                sync.Mutex
	process           string
	began, failedAt   time.Time
	succeeded, failed int
	waiting           int
	cause             string
	ready             func(context.Context) error
	jobs              failingJobs
}

// Observe wraps the handler of the service's own API, so that lockstep region status reports when its clients fail.
// A request has failed if it gets a 5xx status, if it gets 202 or is abandoned after a second or more, or if its handler
// calls ReportFailure. A request whose handler calls ReportWaiting is counted apart. Any other request has succeeded.
// ready may be nil. Otherwise coordinators call it every few seconds, and report its error also while there is no traffic.
func (p *Participant) Observe(api http.Handler, ready func(context.Context) error) http.Handler {
	p.clients.start(ready)
	return p.clients.observe(api)
}

// Observe is a Participant's.
func (s *Shards[T]) Observe(api http.Handler, ready func(context.Context) error) http.Handler {
	return s.template.Observe(api, ready)
}

// reported is what a handler has said about its request.
type reported struct {
	failure atomic.Pointer[error]
	waiting atomic.Bool
}

type reportedKey struct{}

// ReportFailure makes the request of ctx count as failed in Observe, whatever its status. Use it for a fault that the client sees as a
// refusal. It does nothing if cause is nil, or once the request has been answered.
func ReportFailure(ctx context.Context, cause error) {
	if request, observed := ctx.Value(reportedKey{}).(*reported); observed && cause != nil {
		request.failure.Store(&cause)
	}
}

// ReportWaiting tells Observe that the request of ctx has no outcome until a failed region has recovered, as when client.InDoubt
// is true for its error. Status shows such requests apart from failures, so that they hide no fault during an outage.
// The request still fails if it took a second or more, or if no region is recovering.
func ReportWaiting(ctx context.Context) {
	if request, observed := ctx.Value(reportedKey{}).(*reported); observed {
		request.waiting.Store(true)
	}
}

func (c *clientCounts) start(ready func(context.Context) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process == "" {
		c.process, c.began = rand.Text(), time.Now()
	}
	if ready != nil {
		c.ready = ready
	}
}

func (c *clientCounts) observe(api http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, response := time.Now(), &observedResponse{ResponseWriter: w}
		var request reported
		api.ServeHTTP(response, r.WithContext(context.WithValue(r.Context(), reportedKey{}, &request)))
		took, abandoned := time.Since(began), r.Context().Err() != nil
		c.mu.Lock()
		defer c.mu.Unlock()
		switch cause := request.failure.Load(); {
		case cause != nil:
			c.fail(fmt.Sprintf("%s got %d: %.*s", r.Method, cmp.Or(response.status, http.StatusOK), causeBytesMax, *cause))
		case request.waiting.Load() && took < stallAfter:
			c.waiting++
		case (abandoned || response.status == http.StatusAccepted) && took >= stallAfter:
			c.fail(fmt.Sprintf("%s had no final answer after %v", r.Method, took.Round(100*time.Millisecond)))
		case abandoned:
		case response.status >= http.StatusInternalServerError:
			c.fail(fmt.Sprintf("%s got %d: %s", r.Method, response.status, causeIn(response.cause)))
		case r.Method != http.MethodGet: // Polling would hide failed payments.
			c.succeeded++
		}
	})
}

// causeIn returns the title and the detail of a problem document (RFC 9457), and any other body as it is.
func causeIn(body []byte) string {
	var problem struct{ Title, Detail string }
	if json.Unmarshal(body, &problem) == nil && problem.Title != "" {
		return strings.TrimSuffix(problem.Title+": "+problem.Detail, ": ")
	}
	return strings.ToValidUTF8(strings.TrimSpace(string(body)), "")
}

// fail needs c.mu.
func (c *clientCounts) fail(cause string) {
	c.failed++
	c.failedAt, c.cause = time.Now(), cause
}

// report returns nil unless the participant observes its clients.
func (c *clientCounts) report(ctx context.Context) map[string]any {
	c.mu.Lock()
	report := map[string]any{"process": c.process, "age_ms": time.Since(c.began).Milliseconds(), "succeeded": c.succeeded, "failed": c.failed, "waiting": c.waiting}
	if c.failed > 0 {
		report["last_failure_ms"], report["error"] = time.Since(c.failedAt).Milliseconds(), c.cause
	}
	observes, ready := c.process != "", c.ready
	c.mu.Unlock()
	if !observes {
		return nil
	}
	problem := cmp.Or(checkClientsAdmitted(ctx), c.jobs.problem(time.Now()))
	if ready != nil {
		ctx, cancel := context.WithTimeout(ctx, stallAfter)
		defer cancel()
		problem = cmp.Or(ready(ctx), problem)
	}
	if problem != nil {
		report["unready"] = problem.Error()
	}
	return report
}

// observedResponse notes the status, and the start of an error's body.
type observedResponse struct {
	http.ResponseWriter
	status int
	cause  []byte
}

func (o *observedResponse) WriteHeader(status int) {
	o.status = status
	o.ResponseWriter.WriteHeader(status)
}

func (o *observedResponse) Write(body []byte) (int, error) {
	if o.status >= http.StatusInternalServerError {
		o.cause = append(o.cause, body[:min(len(body), causeBytesMax-len(o.cause))]...)
	}
	return o.ResponseWriter.Write(body)
}

// Unwrap is for http.ResponseController.
func (o *observedResponse) Unwrap() http.ResponseWriter { return o.ResponseWriter }

// serveHealth also reads the account tables, which a migration may have locked.
func (p *Participant) serveHealth(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("stall") {
		writeJSON(w, http.StatusOK, map[string]string{"stall": p.work.causeOfStall(p.barrier)})
		return
	}
	err := p.barrier.CheckWritable(r.Context())
	if books, ok := p.movable.(accountProber); ok && err == nil {
		err = books.ProbeAccounts(r.Context())
	}
	if err != nil { // p.answer would log each probe, and hide the cause.
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	writeJSON(w, http.StatusOK, map[string]any{"clients": p.clients.report(r.Context()), "database": p.work.Fault()})
}

// callHealth judges the database by the results of branch calls.
type callHealth struct {
	workhealth.Tracker
	stall workhealth.Stall
	// lockedMillis is when a call last gave up waiting for a row's lock.
	lockedMillis atomic.Int64
}

var stallQueries = map[barrier.Dialect]workhealth.StallQuery{barrier.PostgreSQL: workhealth.PostgresStall, barrier.MySQL: workhealth.MySQLStall}

// causeOfStall returns why calls may be timing out, or "".
func (h *callHealth) causeOfStall(b *barrier.Barrier) string {
	const lockLasts = 8 * time.Second
	if err := workhealth.CheckDescriptors(); err != nil {
		return err.Error()
	}
	cause := h.stall.Cause(b.DB(), stallQueries[b.Dialect()], stallAfter)
	if cause == "" && time.Since(time.UnixMilli(h.lockedMillis.Load())) < lockLasts { // Such waits can be too short to sample.
		return "its database is stalled: another database transaction keeps an account's row locked"
	}
	return cause
}

func (h *callHealth) follow(jobs []*job) {
	for _, j := range jobs {
		done := j.done
		j.done = func(err error) {
			if err == nil || Status(err) >= http.StatusInternalServerError { // A refusal may wrap a violated constraint.
				h.Note(err)
			}
			if errors.Is(err, wholebatch.ErrLocked) {
				h.lockedMillis.Store(time.Now().UnixMilli())
			}
			done(err)
		}
	}
}

// accountProber is a Movable that can test its tables.
type accountProber interface {
	ProbeAccounts(ctx context.Context) error
}
