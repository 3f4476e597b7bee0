package schedules

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/availability"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file feeds a scenario's availability.Recorder.

const ownersEvery = 500 * time.Millisecond

// followOwners keeps p.owners current. While the arbiter does not answer, the last reading applies.
func (p *player) followOwners(ctx context.Context) (stop func()) {
	var poll arbiter.OwnersPoll
	failing := false
	read := func(ctx context.Context) {
		err := p.d.AskArbiter(ctx, func(ctx context.Context, a *arbiter.Arbiter) error {
			owners, err := poll.Read(ctx, a)
			if err == nil {
				p.owners.Store(owners)
			}
			return err
		})
		if err != nil && !failing && ctx.Err() == nil {
			p.say("requests are recorded with their accounts' last known homes: %v", err)
		}
		failing = err != nil
	}
	read(ctx)
	return startAll(ctx, []func(context.Context){func(ctx context.Context) {
		for bench.Sleep(ctx, ownersEvery) == nil {
			read(ctx)
		}
	}})
}

// homes returns the regions that own an order's accounts now. It returns "" for an account that the order does not use.
func (p *player) homes(o *order) (from, to string) {
	owners := p.owners.Load()
	if owners == nil {
		return "", ""
	}
	from, to = owners[slot.Of(o.from)].Region, owners[slot.Of(o.to)].Region
	switch o.name {
	case deposit.name, withdrawal.name:
		return from, ""
	case cardSale.name:
		return "", to
	}
	return from, to
}

// measure counts an order's latest attempt for availability, unless the suite has cancelled it by ending ctx.
// Repeats of an answered request do not count either: they are quick, so they would hide that other clients get no answer.
func (p *player) measure(ctx context.Context, o *order) {
	last := len(o.Answers) - 1
	hasOutcome := func(a check.Answer) bool { return a.Value != history.None }
	if ctx.Err() == nil && !slices.ContainsFunc(o.Answers[:last], hasOutcome) {
		o.Answers[last].Measured = true
		p.recorder.Add(o.Key, o.from, o.to, o.Answers[last])
	}
}

// label names a fault in the report.
func (f Fault) label() string {
	f.During = nil
	return f.String()
}

// recorded returns an outage that records its start and its end. faults describe it to the oracle.
func (p *player) recorded(label string, o outage, faults ...oracle.Fault) outage {
	fail, heal := o.fail, o.heal
	var end func()
	o.fail = func() error {
		p.recorder.Inject(label)
		end = p.service.noteFaults(faults...)
		return fail()
	}
	o.heal = func() error {
		err := heal()
		if err == nil {
			p.recorder.Heal(label)
			end()
		}
		return err
	}
	return o
}

// finishTrace adds the arbiter's moves and findings. A failed scenario may have left no arbiter to ask, which the report then says.
func (p *player) finishTrace(ctx context.Context) availability.Trace {
	err := p.d.AskArbiter(ctx, func(ctx context.Context, a *arbiter.Arbiter) error {
		runs, runsErr := (&conduct.Conductor{Arbiter: a}).Runs(ctx)
		findings, err := reconcile.List(ctx, a)
		p.recorder.MarkMoves(runs)
		p.recorder.MarkFindings(findings)
		return errors.Join(runsErr, err)
	})
	trace := p.recorder.Trace()
	if err != nil {
		trace.Unmarked = err.Error()
	}
	return trace
}
