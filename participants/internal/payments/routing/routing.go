// Package routing chooses a channel by cost and recent success rate, behind one circuit breaker for each channel.
// Its state belongs to one process, because reachability differs between regions.
package routing

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sony/gobreaker/v2"
)

const (
	window = time.Minute
	// minSamples is the number of recent calls below which a channel counts as healthy.
	minSamples = 5
)

// Policy configures the router.
type Policy struct {
	// MinSuccessRate separates healthy channels, which are ranked by cost, from degraded ones.
	MinSuccessRate float64 `json:"min_success_rate"`
	// BreakerFailures consecutive failures open a breaker for BreakerSeconds. One probe then closes or reopens it.
	BreakerFailures uint32 `json:"breaker_failures"`
	BreakerSeconds  uint32 `json:"breaker_seconds"`
}

// DefaultPolicy applies to fields that the settings omit.
var DefaultPolicy = Policy{MinSuccessRate: 0.9, BreakerFailures: 5, BreakerSeconds: 30}

// Check validates a policy.
func (p Policy) Check() error {
	if p.MinSuccessRate < 0 || p.MinSuccessRate > 1 || p.BreakerFailures < 1 || p.BreakerSeconds < 1 {
		return errors.New("min_success_rate must be 0 to 1, and breaker_failures and breaker_seconds at least 1")
	}
	return nil
}

// Candidate is a channel that may take a payment.
type Candidate struct {
	Name string
	Cost int64
	// Tries counts this payment's earlier attempts at the channel.
	Tries int
}

// Health is a channel's recent record.
type Health struct {
	Breaker     string  `json:"breaker"`
	Calls       uint32  `json:"calls"`
	SuccessRate float64 `json:"success_rate"`
}

// Closed reports whether the breaker admits every call.
func (h Health) Closed() bool { return h.Breaker == gobreaker.StateClosed.String() }

// ErrNotCounted reports that a chosen channel was not used, or that the result says nothing about its health.
var ErrNotCounted = errors.New("the call is not counted")

// Router is safe for concurrent use. Its zero value is ready.
type Router struct {
	mu       sync.Mutex
	policy   Policy
	breakers map[string]*gobreaker.TwoStepCircuitBreaker[struct{}]
}

func (r *Router) breaker(p Policy, name string) *gobreaker.TwoStepCircuitBreaker[struct{}] {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.breakers == nil || r.policy != p {
		r.policy, r.breakers = p, map[string]*gobreaker.TwoStepCircuitBreaker[struct{}]{}
	}
	if r.breakers[name] == nil {
		r.breakers[name] = gobreaker.NewTwoStepCircuitBreaker[struct{}](gobreaker.Settings{
			Name: name, Interval: window, BucketPeriod: window / 12, Timeout: time.Duration(p.BreakerSeconds) * time.Second,
			ReadyToTrip: func(c gobreaker.Counts) bool { return c.ConsecutiveFailures >= p.BreakerFailures },
			IsExcluded:  func(err error) bool { return errors.Is(err, ErrNotCounted) },
		})
	}
	return r.breakers[name]
}

// Health returns a channel's record of the last minute.
func (r *Router) Health(p Policy, name string) Health {
	b := r.breaker(p, name)
	state := b.State() // This also expires old counts.
	counts := b.Counts()
	h := Health{Breaker: state.String(), Calls: counts.TotalSuccesses + counts.TotalFailures, SuccessRate: 1}
	if state == gobreaker.StateOpen {
		h.SuccessRate = 0
	} else if h.Calls > 0 {
		h.SuccessRate = float64(counts.TotalSuccesses) / float64(h.Calls)
	}
	return h
}

// Choose returns the best candidate whose breaker admits a call, or "". The caller must pass the call's result to done.
func (r *Router) Choose(p Policy, candidates []Candidate) (name string, done func(error)) {
	rank := map[string]float64{}
	for _, c := range candidates {
		if h := r.Health(p, c.Name); h.Calls >= minSamples && h.SuccessRate < p.MinSuccessRate {
			rank[c.Name] = 1 - h.SuccessRate
		}
	}
	for _, c := range slices.SortedFunc(slices.Values(candidates), func(a, b Candidate) int {
		return cmp.Or(cmp.Compare(a.Tries, b.Tries), cmp.Compare(rank[a.Name], rank[b.Name]), cmp.Compare(a.Cost, b.Cost), cmp.Compare(a.Name, b.Name))
	}) {
		if done, err := r.breaker(p, c.Name).Allow(); err == nil {
			return c.Name, done
		}
	}
	return "", nil
}
