package fault

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/tap"
)

// Nodes kills processes of the deployment, all at once, or pauses them, and starts them again or lets them go on.
type Nodes struct {
	Title string
	Pick  func(d *proc.Deployment) []*proc.Node
	Pause bool
	// Quorum, where it is set, is what is left of an etcd of which a majority is killed: it must not answer any more. Serves says
	// that decisions must go on all the same, and that those which need it are refused soon.
	Quorum func(d *proc.Deployment) *proc.Node
	Serves bool
	// AtReply waits for a confirm that the first region's wallet has applied, and loses its answer.
	AtReply bool
	off     bool
}

// Region kills everything of the first region: its coordinator with its etcd, its wallet, its broker (P3).
func Region() Fault {
	return Nodes{Title: "kill-region", Pick: func(d *proc.Deployment) []*proc.Node {
		r := d.Regions[0]
		return slices.Concat([]*proc.Node{r.Broker, r.Wallet}, r.Others, r.Etcd, r.Coordinators)
	}}
}

// Participant kills the first region's wallet between its commit and its reply (P5).
func Participant() Fault {
	return Nodes{Title: "kill-participant-before-reply", AtReply: true, Pick: func(d *proc.Deployment) []*proc.Node {
		return append([]*proc.Node{d.Regions[0].Wallet}, d.Regions[0].Others...)
	}}
}

// Broker kills the first region's broker, or pauses it (P8).
func Broker(pause bool) Fault {
	title := "kill-broker"
	if pause {
		title = "pause-broker"
	}
	return Nodes{Title: title, Pause: pause, Pick: func(d *proc.Deployment) []*proc.Node { return []*proc.Node{d.Regions[0].Broker} }}
}

// NoQuorum kills two of three members of the first region's etcd (S1), or of the arbiter (S2): what owns its slots then goes on.
func NoQuorum(arbiter bool) Fault {
	of := func(d *proc.Deployment) []*proc.Node {
		if arbiter {
			return d.Arbiter
		}
		return d.Regions[0].Etcd
	}
	title := "no-quorum-of-regional-etcd"
	if arbiter {
		title = "no-quorum-of-arbiter"
	}
	return Nodes{Title: title, Serves: arbiter, Pick: func(d *proc.Deployment) []*proc.Node { return of(d)[1:] }, Quorum: func(d *proc.Deployment) *proc.Node { return of(d)[0] }}
}

// Name is the fault's.
func (n Nodes) Name() string { return n.Title }

// Available is always.
func (Nodes) Available(Env) error { return nil }

func (n Nodes) disabled() Fault { n.off = true; return n }

// Inject kills, or pauses.
func (n Nodes) Inject(ctx context.Context, e Env) (Active, error) {
	a := &gone{f: n, e: e, nodes: n.Pick(e.Deployment), owned: int64(len(e.Log.Flying()))}
	if n.off {
		return a, nil
	}
	if n.AtReply {
		trap := tap.NewTrap(true, func(c *tap.Call) bool { return c.Op == "confirm" && c.Status == http.StatusOK })
		t := e.Deployment.Regions[0].Tap
		t.Arm(trap)
		defer t.Arm(nil)
		select {
		case c := <-trap.Caught():
			defer trap.Let(false)
			a.at = c.Key()
		case <-time.After(e.wait(phaseLimit)):
			return a, nil // Effective says so
		case <-ctx.Done():
			return a, ctx.Err()
		}
	}
	for _, p := range a.nodes {
		if n.Pause {
			if err := p.Signal(syscall.SIGSTOP); err != nil {
				return a, err
			}
			continue
		}
		p.Kill()
	}
	a.since = e.Log.Now()
	return a, nil
}

type gone struct {
	f     Nodes
	e     Env
	nodes []*proc.Node
	owned int64
	at    string // the branch whose answer was lost
	since int64
}

func (a *gone) names() string {
	var out []string
	for _, n := range a.nodes {
		out = append(out, n.Name)
	}
	return strings.Join(out, ", ")
}

// away says whether a process is away: reaped, and its port refuses; or stopped.
func (a *gone) away(n *proc.Node) bool {
	if a.f.Pause {
		s, err := n.State()
		return err == nil && s == 'T'
	}
	return !n.Alive() && n.Refuses()
}

// Effective wants all of them away, and what else the fault promises.
func (a *gone) Effective(ctx context.Context) (Evidence, error) {
	hurt, decided, refused := false, 0.0, 0
	ev, err := until(ctx, a.e.wait(15*time.Second), func() (Evidence, bool, error) {
		n := int64(0)
		for _, p := range a.nodes {
			if a.away(p) {
				n++
			}
		}
		ev := Evidence{fmt.Sprintf("processes down: %d (%s); %d transactions were in flight", n, a.names(), a.owned), map[string]int64{"away": n, "in_flight": a.owned}}
		ok := n == int64(len(a.nodes)) && a.owned > 0
		if a.f.AtReply {
			ev.What += fmt.Sprintf("; the confirm of %q had been applied", a.at)
			ok = ok && a.at != ""
		}
		if a.f.Quorum != nil {
			err := a.asks(ctx)
			ev.What += fmt.Sprintf("; a quorum read at %s returns: %v", a.f.Quorum(a.e.Deployment).Name, err)
			ok = ok && err != nil
		}
		if hurt = ok; a.f.Serves {
			decided = history.Rate(a.e.Log.Ops(), a.since+1e9, a.e.Log.Now())
			ev.What += fmt.Sprintf("; %.0f decisions a second since", decided)
			refused = a.refused()
			ev.What += fmt.Sprintf("; %d transactions with global durability were refused at once", refused)
			ok = ok && a.since > 0 && a.e.Log.Now() > a.since+3e9 && decided > 0 && refused > 0
		}
		return ev, ok, nil
	})
	switch {
	case err == nil || !hurt || !a.f.Serves:
	case decided == 0:
		err = broken(ctx, "slot owners continue to decide transactions without the arbiter", err)
	case refused == 0 && a.hung() > 0:
		err = broken(ctx, "requests that need the arbiter are refused at once while it is down", err)
	}
	return ev, err
}

// hung counts the requests that need the arbiter and were not answered for a second without it.
func (a *gone) hung() (n int) {
	for _, op := range a.e.Log.Ops() {
		if op.Global && op.Start > a.since && op.End-op.Start > 1e9 {
			n++
		}
	}
	return n
}

// refused counts the requests that were told that the arbiter is away, and did not wait for it.
func (a *gone) refused() (n int) {
	for _, op := range a.e.Log.Ops() {
		if op.Global && op.Start > a.since && op.End-op.Start < 5e8 && strings.Contains(op.Error, "the arbiter was not heard") {
			n++
		}
	}
	return n
}

// asks reads by consensus at what is left.
func (a *gone) asks(ctx context.Context) error {
	return withEtcd(ctx, []string{a.f.Quorum(a.e.Deployment).Addr}, time.Second, func(ctx context.Context, cli *clientv3.Client) error {
		_, err := cli.Get(ctx, "x")
		return err
	})
}

// Recover starts them again, or lets them go on.
func (a *gone) Recover(ctx context.Context) error {
	for _, n := range a.nodes {
		if a.f.Pause {
			if err := a.Cleanup(); err != nil {
				return err
			}
			continue
		}
		if !n.Alive() {
			if err := restart(ctx, n); err != nil {
				return err
			}
		}
	}
	return nil
}

// Recovered wants them to run, and a majority to answer.
func (a *gone) Recovered(ctx context.Context) (Evidence, error) {
	return until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		up := 0
		for _, n := range a.nodes {
			if n.Alive() && !a.away(n) && !n.Refuses() {
				up++
			}
		}
		var err error
		if a.f.Quorum != nil {
			err = a.asks(ctx)
		}
		return Evidence{What: fmt.Sprintf("processes running: %d (%s)", up, a.names())}, up == len(a.nodes), err
	})
}

// Cleanup lets what is paused go on.
func (a *gone) Cleanup() (err error) {
	for _, n := range a.nodes {
		if s, serr := n.State(); a.f.Pause && n.Alive() && serr == nil && s == 'T' {
			err = errors.Join(err, n.Signal(syscall.SIGCONT))
		}
	}
	return err
}
