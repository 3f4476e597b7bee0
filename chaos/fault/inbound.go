package fault

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
)

// IsolateOneWay lets nothing come to the first of a region's two coordinators (N2), or nothing of its go out (N3): its etcd
// does what it asks and it is not told, or it is told and not heard.
type IsolateOneWay struct {
	Outbound bool
	off      bool
}

// Name is the fault's.
func (i IsolateOneWay) Name() string {
	if i.Outbound {
		return "isolate-coordinator-outbound"
	}
	return "isolate-coordinator-inbound"
}

// Available wants a region with two coordinators.
func (i IsolateOneWay) Available(e Env) error { return paired(e, 0) }

func (i IsolateOneWay) disabled() Fault { i.off = true; return i }

// way is a link, and its direction that is cut.
type way struct {
	link *netproxy.Link
	d    netproxy.Direction
}

// ways are those by which something comes to the coordinator, or goes out: as the one that connects, or is connected to.
func (i IsolateOneWay) ways(e Env) []way {
	r := e.Deployment.Regions[0]
	connects, connected := netproxy.Back, netproxy.Forth
	if i.Outbound {
		connects, connected = netproxy.Forth, netproxy.Back
	}
	out := []way{{r.PeerLinks[1], connects}, {r.PeerLinks[0], connected}}
	for _, k := range slices.Concat(r.EtcdLinks[0], r.OwnLinks) {
		out = append(out, way{k, connects})
	}
	for _, k := range e.Deployment.Links {
		if c := k.Counters(); c.To == r.GRPC[0] || c.To == r.Admin[0] {
			out = append(out, way{k, connected})
		}
	}
	return out
}

// Inject cuts.
func (i IsolateOneWay) Inject(_ context.Context, e Env) (Active, error) {
	r := e.Deployment.Regions[0]
	a := &oneWay{e: e, name: r.Coordinators[0].Name, heir: r.Admin[1], before: held(r.Admin[1]), ways: i.ways(e)}
	a.bytes = a.ways.refused()
	if !i.off {
		a.ways.cut()
	}
	return a, nil
}

type oneWay struct {
	e      Env
	name   string
	heir   string
	before float64 // slots that the other coordinator held
	ways   ways
	bytes  uint64 // refused before
}

type ways []way

func (all ways) cut() {
	for _, w := range all {
		w.link.CutOneWay(w.d)
	}
}

func (all ways) refused() (n uint64) {
	for _, w := range all {
		n += w.link.Counters().RefusedBytes
	}
	return n
}

// Effective wants bytes swallowed in the one direction, and the lease to have run out for it.
func (a *oneWay) Effective(ctx context.Context) (Evidence, error) {
	return until(ctx, a.e.wait(15*time.Second), func() (Evidence, bool, error) {
		n, now := a.ways.refused()-a.bytes, held(a.heir)
		return Evidence{fmt.Sprintf("%s: %d bytes were dropped; its lease expired: the other coordinator held %v slots, %v before", a.name, n, now, a.before),
			map[string]int64{"bytes": int64(n), "slots_before": int64(a.before), "slots_after": int64(now)}}, n > 0 && now > a.before, nil
	})
}

func (all ways) heal() {
	for _, w := range all {
		w.link.Heal()
	}
}

// Recover heals.
func (a *oneWay) Recover(context.Context) error { a.ways.heal(); return nil }

// Recovered wants the coordinator to hold slots again.
func (a *oneWay) Recovered(ctx context.Context) (Evidence, error) {
	own := a.e.Deployment.Regions[0].Admin[0]
	return until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		n := held(own)
		return Evidence{What: fmt.Sprintf("%s holds %v slots", a.name, n)}, n > 0, nil
	})
}

// Cleanup heals whatever happened.
func (a *oneWay) Cleanup() error { a.ways.heal(); return nil }
