package schedules

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the events of a timeline in which an operator acts.

func (u *unattended) planCommand(ctx context.Context, e Event) outage {
	giveBack := func() error { return u.order(ctx, "return", e.Region, "--wait", "0") }
	switch e.Kind {
	case failoverEvent:
		return outage{heal: nothing, fail: func() error { return u.order(ctx, failoverCommand(e, u.outcome.Fault.events())...) }}
	case drainOutage:
		return outage{heal: giveBack, fail: u.timedMove(func() error { return u.order(ctx, "drain", e.Region, "--to", e.To) })}
	case automationOffEvent:
		return u.suspendAutomation(ctx)
	case drainingStopEvent:
		node := u.region(e.Region).Coordinators[0]
		return outage{fail: u.timedMove(func() error { return u.terminate(ctx, node) }), heal: node.Launch}
	}
	return outage{fail: giveBack, heal: nothing}
}

// failoverCommand has the flag that a running region requires, unless the timeline has killed the region permanently.
func failoverCommand(e Event, timeline []Event) []string {
	args := []string{"failover", "--from", e.Region, "--to", e.To, "--confirm-region", e.Region}
	hasKilled := func(other Event) bool {
		return other.Kind == killOutage && other.Region == e.Region && other.At <= e.At && other.For == 0
	}
	if slices.ContainsFunc(timeline, hasKilled) {
		return args
	}
	return append(args, "--although-it-answers")
}

// prepareFailovers gives each region that an operator will fail over its slots back, because the command refuses a region without slots.
// After a relapse in an earlier scenario, they would stay away for ten minutes.
func (u *unattended) prepareFailovers(ctx context.Context, timeline []Event) error {
	s, err := u.readArbiter(ctx)
	if err != nil {
		return err
	}
	for _, e := range timeline {
		if e.Kind != failoverEvent || s.Active[e.Region] > 0 {
			continue
		}
		if err := u.order(ctx, "return", e.Region); err != nil {
			return err
		}
		u.effect("an operator returned the slots of %s first", e.Region)
	}
	return nil
}

// order runs a subcommand of lockstep region that must succeed.
func (p *player) order(ctx context.Context, args ...string) error {
	if err := p.command(ctx, append([]string{"region"}, args...)...); err != nil {
		return &Violation{"region " + strings.Join(args, " ") + " succeeds", err}
	}
	return nil
}

func (u *unattended) timedMove(move func() error) func() error {
	return func() error {
		began := time.Now()
		err := move()
		u.outcome.Measures.Move = max(u.outcome.Measures.Move, time.Since(began))
		return err
	}
}

// suspendAutomation requires that no slot moves until the automation is on again.
func (u *unattended) suspendAutomation(ctx context.Context) outage {
	var before proc.Survival
	return outage{
		fail: func() (err error) {
			if err := u.order(ctx, "automation", "off"); err != nil {
				return err
			}
			before, err = u.readArbiter(ctx)
			return err
		},
		heal: func() error {
			after, err := u.readArbiter(ctx)
			if err == nil && !maps.Equal(before.Active, after.Active) {
				err = &Violation{"no slot moves while the automation is off", fmt.Errorf("the regions served %v, and now serve %v", before.Active, after.Active)}
			}
			return errors.Join(err, u.order(ctx, "automation", "on"))
		},
	}
}
