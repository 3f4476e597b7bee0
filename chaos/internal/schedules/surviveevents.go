package schedules

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file starts and ends the events of a timeline.

const (
	lateBy     = 400 * time.Millisecond
	hungFor    = 22 * time.Second
	workingFor = 5 * time.Second
	packetLoss = 0.3
	// rolledBackBy is the age of the copy that replaces a database.
	rolledBackBy = 3 * time.Second
	// drainOnStop is the coordinators' flag in a schedule with drainingStopEvent.
	drainOnStop = "--drain-on-stop=1m"
	// spinnersPerCore keep a machine busy.
	spinnersPerCore = 4
)

// planEvent takes the arbiter's leader down with a region only if isAlone, so that the arbiter keeps its majority.
func (u *unattended) planEvent(ctx context.Context, e Event, isAlone bool) (outage, error) {
	region := u.region(e.Region)
	switch e.Kind {
	case slowOutage:
		return shapeOf(region.DatabaseLink, netproxy.Shape{Delay: lateBy}), nil
	case hungOutage:
		return shapeOf(region.DatabaseLink, netproxy.Shape{Hold: true}), nil
	case intermittentOutage:
		return u.intermittent(ctx, shapeOf(region.DatabaseLink, netproxy.Shape{Hold: true})), nil
	case lossyOutage:
		links := u.linksOf(region)
		return outage{fail: onEach(links, func(k *netproxy.Link) error { return k.Lose(packetLoss) }),
			heal: onEach(links, func(k *netproxy.Link) error { return k.Lose(0) })}, nil
	case rolledBackEvent:
		return u.planRollback(ctx, region)
	case unusedOutage:
		node := u.unused[u.indexOf(e.Region)]
		return outage{fail: func() error { node.Kill(); return nil }, heal: func() error { return node.Start(ctx) }}, nil
	case kafkaOutage:
		return outage{fail: func() error { killBrokers(region); return nil }, heal: onEach(brokersOf(region), func(n *proc.Node) error { return n.Start(ctx) })}, nil
	case hungKafkaOutage:
		return pauseOf(brokersOf(region)...), nil
	case busyOutage:
		return u.busyMachine(ctx), nil
	case failoverEvent, drainOutage, returnEvent, automationOffEvent, drainingStopEvent:
		return u.planCommand(ctx, e), nil
	}
	o := u.outageOf(ctx, e.Kind, e.Region, e.To)
	if e.Kind == killOutage { // Another event may keep its processes from becoming ready.
		o.heal = func() error { return u.launchRegion(ctx, region) }
	}
	if !isAlone {
		return o, nil
	}
	return u.withLeader(ctx, e.Kind, e.Region, o)
}

func nothing() error { return nil }

// shapeOf shapes a server's answers.
func shapeOf(link *netproxy.Link, shape netproxy.Shape) outage {
	return outage{fail: func() error { return link.Shape(netproxy.Back, shape) }, heal: func() error { return link.Shape(netproxy.Back, netproxy.Shape{}) }}
}

// background is startAll for an event. After a failure, which heals nothing, the functions end with the deployment.
func (p *player) background(ctx context.Context, functions ...func(context.Context)) (stop func()) {
	stop = startAll(ctx, functions)
	p.closers = append(p.closers, func() error { stop(); return nil })
	return stop
}

// intermittent repeats an outage for hungFor, with pauses of workingFor.
func (p *player) intermittent(ctx context.Context, o outage) outage {
	var stop func()
	var failed error
	cycle := func(ctx context.Context) {
		for failed == nil {
			if failed = o.fail(); failed != nil || bench.Sleep(ctx, hungFor) != nil {
				return
			}
			if failed = o.heal(); bench.Sleep(ctx, workingFor) != nil {
				return
			}
		}
	}
	return outage{
		fail: func() error { stop = p.background(ctx, cycle); return nil },
		heal: func() error { stop(); return errors.Join(failed, o.heal()) },
	}
}

// busyMachine competes for every core. It adds threads, so that the load is not queued behind it in Go's scheduler.
func (p *player) busyMachine(ctx context.Context) outage {
	var stop func()
	threads, spinners := runtime.GOMAXPROCS(0), spinnersPerCore*runtime.NumCPU()
	spin := func(ctx context.Context) {
		for ctx.Err() == nil {
			continue
		}
	}
	return outage{
		fail: func() error {
			runtime.GOMAXPROCS(threads + spinners)
			stop = p.background(ctx, slices.Repeat([]func(context.Context){spin}, spinners)...)
			return nil
		},
		heal: func() error {
			stop()
			runtime.GOMAXPROCS(threads)
			return nil
		},
	}
}

// planRollback prepares a standby that lacks acknowledged commits. Its promotion cannot be undone, so the region must be recovered.
func (u *unattended) planRollback(ctx context.Context, region *proc.Region) (outage, error) {
	standby, err := u.startStandby(ctx, region)
	if err != nil {
		return outage{}, err
	}
	if err := errors.Join(u.disconnectStandby(ctx, region, standby), bench.Sleep(ctx, rolledBackBy)); err != nil {
		return outage{}, err
	}
	return outage{heal: nothing, fail: func() error {
		return errors.Join(region.Database.Kill(), standby.Promote(ctx), region.UseDatabase(standby))
	}}, nil
}
