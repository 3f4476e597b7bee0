package fault

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Compacted cuts the first of a region's two coordinators off from its etcd until the other has taken its slots; kills the
// other and starts it again, so that it takes its own slots anew; and has etcd drop all history up to then: the watch that the first
// goes on with asks for changes that are gone, and that nobody makes again (S3). Brief waits
// for no takeover, and kills nobody.
type Compacted struct {
	Brief bool
	off   bool
}

// Name is the fault's.
func (Compacted) Name() string { return "compaction-under-a-watcher" }

// Available wants a region with two coordinators.
func (Compacted) Available(e Env) error { return paired(e, 0) }

func (c Compacted) disabled() Fault { c.off = true; return c }

// Inject cuts.
func (c Compacted) Inject(_ context.Context, e Env) (Active, error) {
	r := e.Deployment.Regions[0]
	a := &forgotten{e: e, n: r.Coordinators[0], etcd: r.Etcd[0].Addr, heir: r.Admin[1], before: held(r.Admin[1]), links: r.EtcdLinks[0], brief: c.Brief, off: c.off}
	if c.off {
		return a, nil
	}
	return a, cutLinks(a.links, netproxy.Drop)
}

type forgotten struct {
	e         Env
	n         *proc.Node
	etcd      string
	heir      string
	before    float64
	links     []*netproxy.Link
	brief     bool
	off       bool
	compacted int64
	told      int
}

// Effective wants the slots taken over, unless it is to be brief, and then the history gone.
func (a *forgotten) Effective(ctx context.Context) (ev Evidence, err error) {
	if a.off {
		return ev, fmt.Errorf("%w: no link was partitioned", ErrNoEffect)
	}
	if a.brief {
		time.Sleep(a.e.wait(missed))
		ev.What = fmt.Sprintf("%s was partitioned from its etcd for %v", a.n.Name, a.e.wait(missed))
	} else if ev, err = a.taken(ctx); err != nil {
		return ev, err
	}
	if err := withEtcd(ctx, []string{a.etcd}, 10*time.Second, a.compact); err != nil {
		return ev, err
	}
	ev.What += fmt.Sprintf(", and etcd has no history before revision %d", a.compacted)
	return ev, nil
}

// missed is for how long a watch that is cut off briefly misses changes.
const missed = time.Second

// taken has the other coordinator take the slots, and take them anew.
func (a *forgotten) taken(ctx context.Context) (Evidence, error) {
	// A region owns half of all slots first.
	ev, err := until(ctx, a.e.wait(15*time.Second), func() (Evidence, bool, error) {
		now := held(a.heir)
		return Evidence{What: fmt.Sprintf("the other coordinator holds %v slots, %v before", now, a.before), Counts: map[string]int64{"taken": int64(now)}}, now > a.before && now == slot.Count/2, nil
	})
	if err != nil {
		return ev, err
	}
	other := a.e.Deployment.Regions[0].Coordinators[1]
	other.Kill()
	if err := other.Start(ctx); err != nil {
		return ev, err
	}
	taken := ev.Counts["taken"]
	return until(ctx, a.e.wait(15*time.Second), func() (Evidence, bool, error) {
		now := held(a.heir)
		return Evidence{What: fmt.Sprintf("the other coordinator took %v slots, was killed, and holds %v since its restart", taken, now)}, now >= float64(taken), nil
	})
}

// compact has etcd drop its history.
func (a *forgotten) compact(ctx context.Context, cli *clientv3.Client) error {
	got, err := cli.Get(ctx, "x")
	if err != nil {
		return err
	}
	if _, err := cli.Compact(ctx, got.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		return fmt.Errorf("compact at %d: %w", got.Header.Revision, err)
	}
	// Another connection is told that the past is gone.
	if _, err := cli.Get(ctx, "x", clientv3.WithRev(got.Header.Revision-1)); err == nil {
		return fmt.Errorf("%w: revision %d can still be read", ErrNoEffect, got.Header.Revision-1)
	}
	a.compacted = got.Header.Revision
	return nil
}

// Recover heals.
func (a *forgotten) Recover(context.Context) error { healLinks(a.links); return nil }

// Recovered wants the coordinator to have been told that its watch's past is gone.
func (a *forgotten) Recovered(ctx context.Context) (Evidence, error) {
	return until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		log, err := os.ReadFile(a.n.Log())
		a.told = bytes.Count(log, []byte("required revision has been compacted"))
		return Evidence{What: fmt.Sprintf("%s logged %d times that its watch's history was compacted", a.n.Name, a.told), Counts: map[string]int64{"told": int64(a.told)}}, a.told > 0, err
	})
}

// Relisted is how many watches lost their past.
func (a *forgotten) Relisted() int { return a.told }

// Cleanup heals.
func (a *forgotten) Cleanup() error { healLinks(a.links); return nil }
