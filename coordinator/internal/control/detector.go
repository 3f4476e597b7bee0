package control

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// Health is one observation of a region.
type Health struct {
	// Unreachable means that none of its coordinators answers this process.
	Unreachable bool
	// Heartbeats holds the age of its last heartbeat in each other region. It is negative if that region has none or does not answer.
	Heartbeats map[string]time.Duration
}

// Dead reports whether this process and all other regions have not heard from the region for limit. Otherwise it gives the reason.
func (h *Health) Dead(unreachableFor, limit time.Duration) (bool, string) {
	if !h.Unreachable {
		return false, "it answers here"
	}
	if unreachableFor < limit {
		return false, fmt.Sprintf("it has been unreachable from here for %v", unreachableFor.Truncate(time.Millisecond))
	}
	witnesses := 0
	for region, age := range h.Heartbeats {
		switch {
		case age < 0:
		case age < limit:
			return false, fmt.Sprintf("region %s got its heartbeat %v ago, so only this machine's link to it may be down", region, age.Truncate(time.Millisecond))
		default:
			witnesses++
		}
	}
	if witnesses == 0 {
		return false, "no other region answers: this machine may be the isolated one"
	}
	return true, ""
}

// CheckWatch validates the failover that a watcher would suggest or start.
func (s Monitor) CheckWatch(ctx context.Context, req FailoverRequest) error {
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return err
	}
	if err := knownRegions(&dep, req.From, req.To); err != nil {
		return err
	}
	if req.From == req.To {
		return invalid("to", "it is the region that is watched")
	}
	return req.Check()
}

// Health asks a region and, if it does not answer, its peers. Each query has its own deadline, because a hung region uses up the first.
func (s Monitor) Health(ctx context.Context, region string) Health {
	limit := min(s.Timeout, 3*time.Second)
	directCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	watched := s.region(directCtx, region)
	h := Health{Unreachable: watched.Status == nil && !watched.Rejects, Heartbeats: map[string]time.Duration{}}
	if !h.Unreachable {
		return h
	}
	for peer, response := range s.Regions.All(ctx, region, exposurePath(region), nil, func(string) time.Duration { return limit }) {
		var view RegionExposure
		if response.Decode(&view) != nil {
			view.HeardMillis = -1
		}
		h.Heartbeats[peer] = millis(view.HeardMillis)
	}
	return h
}

// autoGuards holds the facts that decide whether a failover may start without an operator.
type autoGuards struct {
	Voters        int
	Unreachable   []string
	LastForced    time.Time
	Operation     string
	Stopped       int // slots that do not replicate into the target
	Findings      int
	Recovering    int // slots
	Policy        Policy
	SourceAnswers bool
	IsPlanned     bool // Operation is a handover or a failback.
}

func (g *autoGuards) objections(coolDown time.Duration) (out []string) {
	add := func(objects bool, format string, args ...any) {
		if objects {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	add(g.Voters < 3, "the arbiter has %d members: there is no witness in a third failure domain", g.Voters)
	add(len(g.Unreachable) > 1, "%d regions do not answer (%s); at most one may be down", len(g.Unreachable), strings.Join(g.Unreachable, ", "))
	add(!g.LastForced.IsZero() && time.Since(g.LastForced) < coolDown, "the last forced failover was %v ago: %v must pass", time.Since(g.LastForced).Truncate(time.Second), coolDown)
	add(g.Operation != "", "%s", g.Operation)
	add(g.Stopped > 0, "%d chains are stopped in the target", g.Stopped)
	add(g.Findings > 0, "%d findings of drift are open", g.Findings)
	add(g.Recovering > 0, "%d slots were taken by force, and their recovery is incomplete", g.Recovering)
	add(g.Policy != Policy{}, "the failover policy requires an approval or a multi-factor login")
	return out
}

// RequireAttended fails if the coordinators fail regions over and recover them.
func (s Monitor) RequireAttended(ctx context.Context) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	roster, _, err := s.Arbiter.Roster(ctx)
	if err == nil && roster.Phase == survival.On {
		return fail(Conflict, Action{Kind: ShowStatus}, "the deployment runs with --survive region, so its coordinators fail over and recover; nothing was changed; watch without --auto")
	}
	return err
}

// CheckAutomatic fails unless a failover may start without an operator. Call it before fencing the region.
// A continuous watcher aborts a planned move, and relies on the failover to block the accounts with findings.
func (s Failovers) CheckAutomatic(ctx context.Context, a Actor, req FailoverRequest, coolDown time.Duration, isContinuous bool) error {
	if err := s.monitor.RequireAttended(ctx); err != nil {
		return err
	}
	g, err := s.monitor.autoGuards(ctx, req.From, req.To)
	if err != nil {
		return err
	}
	if isContinuous {
		if g.Findings = 0; g.IsPlanned {
			g.Operation = ""
		}
	}
	if isContinuous && g.SourceAnswers {
		if failing, err := s.monitor.CannotCommit(ctx, req.To); err != nil {
			return err
		} else if failing != "" {
			return fail(Conflict, Action{}, "automatic failover refused: %s cannot commit either, because its %s is down", req.To, failing)
		}
	}
	if objections := g.objections(coolDown); len(objections) > 0 {
		return fail(Conflict, Action{}, "automatic failover refused: %s", strings.Join(objections, "; "))
	}
	return s.authorizeIn(ctx, a, req.To)
}

func (s Monitor) autoGuards(ctx context.Context, from, to string) (*autoGuards, error) {
	regions, owners, err := s.regions(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	voters, err := s.Arbiter.Voters(ctx)
	if err != nil {
		return nil, err
	}
	g := &autoGuards{Voters: len(voters), Recovering: len(allSlots.where(owners, func(o slot.Owner) bool { return o.Lost != 0 }))}
	for _, r := range regions {
		g.SourceAnswers = g.SourceAnswers || r.Region == from && r.Status != nil
		if r.Status == nil || r.Region == from { // It is about to be fenced.
			g.Unreachable = append(g.Unreachable, r.Region)
		} else if r.Region == to {
			for _, origin := range r.Status.Origins {
				for _, stop := range origin.Stopped {
					if !stop.Missing || origin.Region != from { // The dead region's last events are expected to be missing.
						g.Stopped++
					}
				}
			}
		}
	}
	run, err := s.current(ctx)
	if err != nil {
		return nil, err
	}
	g.Operation, g.IsPlanned = progressText(run, owners), run != nil && run.Plan.Kind != failover.Forced
	if g.Policy, err = s.Policy(ctx); err != nil {
		return nil, err
	}
	findings, err := reconcile.List(ctx, s.Arbiter)
	if err != nil {
		return nil, err
	}
	for i := range findings {
		if status := findings[i].Status; status != reconcile.Repaired && status != reconcile.Accepted {
			g.Findings++
		}
	}
	runs, err := s.conductor(Actor{}).Runs(ctx)
	for _, r := range runs {
		if at := time.UnixMilli(r.BegunMillis); r.Plan.Kind == failover.Forced && r.Plan.Loss.Evidence != failover.Rehearsed && at.After(g.LastForced) {
			g.LastForced = at
		}
	}
	return g, err
}
