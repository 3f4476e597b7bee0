// Package retries injects faults into a real deployment while clients repeat every request in several regions.
// Run executes the failover runbooks, and Play a Schedule of faults against the payment service. check.Retries judges both.
package retries

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/availability"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/truth"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The indexes of the region that fails and of the one that survives.
const (
	east = iota
	west
)

const (
	answerLimit = 3 * time.Second
	// patience bounds every wait. Only a failing run reaches it.
	patience = 60 * time.Second
)

// Options select the incident.
type Options struct {
	// AtRisk is the value of --at-risk, with any flags that it needs.
	AtRisk string
	// DisksGone erases the failed region's data.
	DisksGone bool
	// HandoverSteps replaces the failover with handovers of the payment service that are interrupted at each step.
	HandoverSteps bool
	// Brief leaves out the handover, the payment service and most of the requests.
	Brief bool
	Seed  uint64
	// Dir takes the data and logs of the additional participants.
	Dir string
	Say func(format string, args ...any)
}

// Result is the evidence of a run.
type Result struct {
	check.Retries
	// Counts says how often each situation occurred.
	Counts map[string]int64
	Trace  availability.Trace
}

type run struct {
	Options
	d        *proc.Deployment
	native   [2]*client.Client
	http     bench.HTTP
	points   *points
	shops    []*proc.Node
	closers  []func() error
	steps    interruptions
	messages sync.Map // those of the payment service, by id
	public   sync.Map // the services' public addresses, by their private ones
	// cycle is the business day that payouts settle, and zone is its time zone.
	cycle, zone string
	// allRequests is Schedule.AllRequests.
	allRequests bool
	status      *truth.Watcher
	recorder    availability.Recorder
	owners      atomic.Pointer[slot.Map]

	mu      sync.Mutex
	orders  []*order
	counts  map[string]int64
	watched truth.Counts
}

func newRun(d *proc.Deployment, o Options) *run {
	cycle, zone := businessDay(time.Now())
	return &run{Options: o, d: d, cycle: cycle, zone: zone, counts: map[string]int64{},
		http: bench.HTTP{Client: &http.Client{Timeout: patience, Transport: &http.Transport{MaxIdleConnsPerHost: OverloadFactor * MostInFlight}}}}
}

func (r *run) close() (err error) {
	r.http.CloseIdleConnections()
	for _, closer := range r.closers {
		err = errors.Join(err, closer())
	}
	return err
}

// Run plays the incident on a deployment that has reserved accounts. After an error the result has no balances.
func Run(ctx context.Context, d *proc.Deployment, o Options) (result Result, err error) {
	r := newRun(d, o)
	defer func() {
		err = errors.Join(err, r.close())
		for _, o := range r.orders {
			result.Requests = append(result.Requests, o.Request)
		}
		result.Counts = r.counts
	}()
	if err := r.connect(ctx); err != nil {
		return result, err
	}
	if result.Opening, err = r.balancesAndBooks(ctx, west); err != nil {
		return result, err
	}
	defer r.followOwners(ctx, r.Say)()
	r.recorder.Reset()
	defer func() { result.Trace = r.finishTrace(ctx) }()
	if _, err := r.watchStatus(ctx, func() error { return r.incident(ctx) }); err != nil {
		return result, err
	}
	balances := map[string]map[string]int64{}
	for i, region := range d.Regions {
		r.counts["batches"] += int64(region.Tap.Batches())
		if balances[region.Name], err = r.balancesAndBooks(ctx, i); err != nil {
			return result, err
		}
	}
	result.Balances = balances
	return result, nil
}

func (r *run) connect(ctx context.Context) (err error) {
	reconnect := grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: answerLimit})
	for i, region := range r.d.Regions {
		region.Tap.Set(tap.Rules{Batch: true})
		if r.native[i], err = client.Dial(region.GRPC[0], client.WithDialOptions(reconnect)); err != nil {
			return err
		}
		r.closers = append(r.closers, r.native[i].Close)
	}
	if err := r.startPoints(ctx); err != nil || !r.payments() {
		return err
	}
	return r.startShops(ctx)
}

// Unexercised lists the situations that a complete run must contain and this one did not.
func (r *Result) Unexercised(o Options) (missing []string) {
	want := []string{"batches", "retries in the other region"}
	if o.payments() {
		want = append(want, "refund committed")
	}
	for _, p := range o.protocols() {
		want = append(want, p.name+" committed")
	}
	if o.HandoverSteps {
		for _, step := range handoverSteps {
			want = append(want, partition+" at "+step, kill+" at "+step)
		}
	} else if !o.DisksGone {
		want = append(want, "in doubt", "settled", "cancelled branches posted")
	}
	for _, name := range want {
		if r.Counts[name] == 0 {
			missing = append(missing, name)
		}
	}
	return missing
}

func (r *run) count(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[name]++
}

// eventually repeats try until it succeeds, and otherwise returns its last error.
func eventually(ctx context.Context, try func() error) error { return within(ctx, patience, try) }

func within(ctx context.Context, limit time.Duration, try func() error) error {
	for deadline := time.Now().Add(limit); ; {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		select {
		case <-time.After(300 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
