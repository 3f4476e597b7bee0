package fault

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/deploy/local/web"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Clock moves the clock of the first region's coordinators forward, and back again: C1 by what the seed says, C3 by an hour. A
// coordinator's clock starts from the machine's and goes on by itself, so that it never goes back while the process lives: it is moved
// forward by the debug address, and is back where it was in a process that is started anew. That is also why a strobe of the machine's
// clock has no way to it; C2 is of a database server's.
//
// With Behind it is all other coordinators' clocks that go forward, and the first region's first one is started anew: it begins behind its
// neighbour and the other region (C1-behind). At the healing it takes over what its neighbour began in its future.
type Clock struct {
	Title  string
	By     time.Duration // 0: as the seed says
	Behind bool
	off    bool
}

// bumps are how far C1 goes.
var bumps = []time.Duration{11 * time.Millisecond, 110 * time.Millisecond, 1100 * time.Millisecond, 9 * time.Second, 72 * time.Second, 288 * time.Second}

// provable is the first of them that is more than a request may wait before its transaction begins: of two coordinators that share a
// region it shows that they differ.
const provable = 2

// Name is the fault's.
func (c Clock) Name() string { return c.Title }

// Available wants coordinators whose clock can be moved, and one that the first can be behind.
func (c Clock) Available(e Env) error {
	if !e.Deployment.Clocks() {
		return fmt.Errorf("the coordinators run without --debug-clock")
	}
	if c.Behind {
		return paired(e, 0)
	}
	return nil
}

func (c Clock) disabled() Fault { c.off = true; return c }

// Inject moves the clocks forward.
func (c Clock) Inject(ctx context.Context, e Env) (Active, error) {
	a := &ahead{e: e, r: e.Deployment.Regions[0], by: c.By, behind: c.Behind}
	of := bumps
	if c.Behind {
		of = bumps[provable:]
	}
	if a.by == 0 {
		a.by = of[e.rand(1).IntN(len(of))]
	}
	var err error
	if a.before, _, err = a.offset(ctx, 0); err != nil || c.off {
		return a, err
	}
	for i, r := range e.Deployment.Regions {
		for k, n := range r.Coordinators {
			if first := i == 0 && k == 0; c.Behind && first || !c.Behind && i > 0 {
				continue
			}
			a.moved = append(a.moved, n)
			if err := post(ctx, "http://"+r.Admin[k]+"/debug/clock/advance?by="+a.by.String()); err != nil {
				return a, err
			}
		}
	}
	if c.Behind {
		first := a.r.Coordinators[0]
		first.Kill()
		if err := restart(ctx, first); err != nil {
			return a, err
		}
	}
	a.since = e.Log.Now()
	return a, nil
}

func post(ctx context.Context, at string) error {
	return web.Request{Method: http.MethodPost, URL: at, Limit: 10 * time.Second}.Decode(ctx, nil)
}

type ahead struct {
	e      Env
	r      *proc.Region
	by     time.Duration
	since  int64
	before time.Duration // by how much the clock differed then
	behind bool
	moved  []*proc.Node // those whose clock went forward
	killed bool
}

// offsetOf is how many transactions an offset is read from.
const offsetOf = 8

// offset reads back by how much the region's clock is ahead: of the last transactions that were asked for since, when they say that
// they began, less when they were asked for. The least of them is nearest to it: each waited a while. Of two coordinators whose clocks
// differ the least is of the one that is behind.
func (a *ahead) offset(ctx context.Context, since int64) (least, most time.Duration, err error) {
	ops, n := a.e.Log.Ops(), 0
	for i := len(ops) - 1; i >= 0 && ops[i].Start > since && n < offsetOf; i-- {
		op := &ops[i]
		if op.Kind != history.Execute || op.Outcome != history.OK || slot.Of(op.Gid)%2 != 0 {
			continue
		}
		asked := time.Now().Add(-time.Duration(a.e.Log.Now() - op.Start))
		for _, admin := range a.r.Admin {
			began, err := begun(ctx, admin, op.Gid)
			if err != nil {
				continue
			}
			is := began.Sub(asked)
			if n == 0 {
				least, most = is, is
			}
			least, most = min(least, is), max(most, is)
			n++
			break
		}
	}
	if n > 0 {
		return least, most, nil
	}
	return 0, 0, fmt.Errorf("no transaction that can be queried has begun in %s since", a.r.Name)
}

func begun(ctx context.Context, admin, gid string) (time.Time, error) {
	request := web.Request{URL: "http://" + admin + "/v1/transaction?gid=" + url.QueryEscape(gid), Limit: 2 * time.Second}
	var tx struct {
		BegunAt int64 `json:"begun_at"`
	}
	if err := request.Decode(ctx, &tx); err != nil || tx.BegunAt == 0 {
		return time.Time{}, fmt.Errorf("%s does not report %s: %w", admin, gid, err)
	}
	return time.UnixMilli(tx.BegunAt), nil
}

// slack is how much later than it was asked for a transaction may begin.
const slack = 5 * time.Second

// Effective wants transactions that began, by the region's own word, so much later than they were asked for.
func (a *ahead) Effective(ctx context.Context) (Evidence, error) {
	return until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		is, most, err := a.offset(ctx, a.since)
		time.Sleep(50 * time.Millisecond)
		if a.behind {
			return Evidence{fmt.Sprintf("transactions in %s begin %v to %v after their requests: %s was started %v behind the other coordinators", a.r.Name, is.Round(time.Millisecond), most.Round(time.Millisecond), a.r.Coordinators[0].Name, a.by),
				map[string]int64{"behind_ms": (most - is).Milliseconds()}}, a.since > 0 && is < a.by && most >= a.by && most < a.by+slack, err
		}
		return Evidence{fmt.Sprintf("transactions in %s begin %v after their requests, by its clock (%v before); it was moved by %v", a.r.Name, is.Round(time.Millisecond), a.before.Round(time.Millisecond), a.by),
			map[string]int64{"ahead_ms": is.Milliseconds()}}, a.since > 0 && is >= a.by && is < a.by+slack && a.before < a.by, err
	})
}

// Recover starts the coordinators that were moved anew, one after the other: their clock is the machine's then, and has gone back.
func (a *ahead) Recover(ctx context.Context) error {
	if a.since == 0 {
		return nil
	}
	for _, n := range a.moved {
		n.Kill()
		if err := n.Start(ctx); err != nil {
			return err
		}
	}
	a.since, a.killed = a.e.Log.Now(), true
	return nil
}

// Recovered wants transactions to begin when they are asked for, all of them where the coordinators differed.
func (a *ahead) Recovered(ctx context.Context) (Evidence, error) {
	return until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		is, most, err := a.offset(ctx, a.since)
		if a.behind {
			is = most
		}
		time.Sleep(50 * time.Millisecond)
		return Evidence{What: fmt.Sprintf("the coordinators whose clock was moved were restarted: transactions in %s begin %v after their requests", a.r.Name, is.Round(time.Millisecond))}, a.killed && is < min(a.by, slack), err
	})
}

func (a *ahead) Cleanup() error { return nil }
