package etcdstore

import (
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/balancer/endpointsharding"
	"google.golang.org/grpc/balancer/roundrobin"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// This file sends reads and writes to the members that answer soonest. A distant follower adds two round trips to the leader's one.
// Every member gives the same answers, so the choice affects only speed.

const (
	nearestPolicy = "lockstep_nearest"
	// Members within nearEnough of the fastest take turns. Each other one gets a request after retryFarAfter, in case it has become faster.
	nearEnough    = 20 * time.Millisecond
	retryFarAfter = 2 * time.Second
	// unavailable is the latency of a member that has no leader, has lost its connection, is overloaded or is a learner.
	unavailable = time.Hour
)

func init() { balancer.Register(nearestBuilder{}) }

// preferNearest replaces the round robin that etcd's resolver asks for.
func preferNearest() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithDisableServiceConfig(), grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy":"` + nearestPolicy + `"}`)}
}

type nearestBuilder struct{}

func (nearestBuilder) Name() string { return nearestPolicy }

// Build leaves the connections to gRPC's round robin, and replaces only its picker.
func (nearestBuilder) Build(cc balancer.ClientConn, options balancer.BuildOptions) balancer.Balancer {
	return balancer.Get(roundrobin.Name).Build(&nearestConn{ClientConn: cc, latencies: map[string]*latency{}}, options)
}

type nearestConn struct {
	balancer.ClientConn
	mu        sync.Mutex // guards latencies and their values
	latencies map[string]*latency
}

// latency has a member's latest requests. Their minimum counts, so a large request does not make a member seem distant.
type latency struct {
	samples [4]time.Duration
	picked  time.Time
}

func (l *latency) least() time.Duration { return slices.Min(l.samples[:]) }

func (l *latency) add(took time.Duration, err error) {
	switch status.Code(err) {
	case codes.OK, codes.DeadlineExceeded:
		copy(l.samples[1:], l.samples[:])
		l.samples[0] = took
	case codes.Unavailable, codes.FailedPrecondition, codes.ResourceExhausted:
		for i := range l.samples {
			l.samples[i] = unavailable
		}
	}
}

func (c *nearestConn) UpdateState(state balancer.State) {
	picker := &nearestPicker{inTurn: state.Picker, mu: &c.mu}
	c.mu.Lock()
	for _, child := range endpointsharding.ChildStatesFromPicker(state.Picker) {
		address := child.Endpoint.Addresses[0].Addr
		if c.latencies[address] == nil {
			c.latencies[address] = &latency{}
		}
		if child.State.ConnectivityState == connectivity.Ready {
			picker.ready = append(picker.ready, readyMember{child.State.Picker, c.latencies[address]})
		}
	}
	c.mu.Unlock()
	state.Picker = picker
	c.ClientConn.UpdateState(state)
}

type readyMember struct {
	balancer.Picker
	*latency
}

type nearestPicker struct {
	inTurn balancer.Picker
	mu     *sync.Mutex
	ready  []readyMember
}

func (p *nearestPicker) Pick(call balancer.PickInfo) (balancer.PickResult, error) {
	if len(p.ready) < 2 || !strings.HasPrefix(call.FullMethodName, "/etcdserverpb.KV/") { // The probes of silenceCheck must reach every member.
		return p.inTurn.Pick(call)
	}
	began := time.Now()
	member := p.next(began)
	result, err := member.Pick(call)
	result.Done = func(done balancer.DoneInfo) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if done.BytesSent {
			member.add(time.Since(began), done.Err)
		}
	}
	return result, err
}

// next returns the eligible member that has waited longest.
func (p *nearestPicker) next(now time.Time) (chosen readyMember) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fastest := p.ready[0].least()
	for _, m := range p.ready {
		fastest = min(fastest, m.least())
	}
	for _, m := range p.ready {
		isEligible := m.least() <= fastest+nearEnough || now.Sub(m.picked) >= retryFarAfter
		if isEligible && (chosen.latency == nil || m.picked.Before(chosen.picked)) {
			chosen = m
		}
	}
	chosen.picked = now
	return chosen
}
