package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/confinement"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file judges one participant's database in this region.

// participantComponent continues after a first request to the participant, whose error is problem.
func (s *Server) participantComponent(ctx context.Context, part *registry.Participant, problem error) health.Component {
	region, endpoint := s.cfg.Region, part.Endpoints[s.cfg.Region]
	if refusal, isConfined := errors.AsType[*confinement.Refusal](s.gate.Check(ctx, endpoint, s.regions.plain)); isConfined {
		c := health.Observed(health.Participant, region, part.Name, refusal)
		c.Confined = refusal.Address
		c.Runbook = confinement.Runbook
		return c
	}
	var probed paths.Health
	if problem == nil && part.Can != nil && part.Can.Fenced { // A participant that cannot write is down.
		if probed, problem = paths.ProbeParticipant(ctx, s.regions.fresh, endpoint); errors.Is(problem, paths.ErrNoProbe) {
			problem = nil
		}
	}
	c := s.checkParticipantStore(ctx, part, health.Observed(health.Participant, region, part.Name, problem))
	c.HasTimedOut = c.Store == "" && errors.Is(problem, context.DeadlineExceeded)
	if fault := probed.Database; c.Up && fault != nil {
		c = health.Observed(health.Participant, region, part.Name, errors.New("its database rejects calls: "+fault.Cause))
		c.Degraded = !fault.OfServer
		c.FailingMillis = fault.ForMillis
	}
	if mayBeRestarting := c.Store == "" || c.Store == string(storecheck.NewServer); !c.Up && mayBeRestarting {
		c.FailingMillis = max(1, c.FailingMillis, s.paths.FailingMillis(paths.Key{Kind: paths.Calls, Entry: region, Home: region, Participant: part.Name}))
	}
	return c
}

// stalledParticipants asks those whose calls or probes keep failing what their databases wait for.
func (s *Server) stalledParticipants(ctx context.Context) map[string]health.Component {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	region, stalled := s.cfg.Region, map[string]health.Component{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, path := range s.paths.Paths() {
		if path.Kind != paths.Calls || path.Home != region || path.Problem(paths.Linger) == "" {
			continue
		}
		all.Go(func() {
			part := s.regions.place.Registry().Table().Named(path.Participant)
			if cause := s.readStall(ctx, part); cause != "" {
				c := health.Observed(health.Participant, region, part.Name, health.Stalled.Errorf("%s", cause))
				c.Degraded = true
				c.FailingMillis = path.FailingMillis
				mu.Lock()
				defer mu.Unlock()
				stalled[part.Name] = c
			}
		})
	}
	all.Wait()
	return stalled
}

// readStall returns "" unless the participant names a cause.
// It uses open connections, because a process without file descriptors accepts no new one.
func (s *Server) readStall(ctx context.Context, part *registry.Participant) string {
	if part == nil || part.Can == nil || !part.Can.Fenced || !registry.IsHTTP(part.Endpoints[s.cfg.Region]) {
		return ""
	}
	cause, err := paths.ReadStall(ctx, s.regions.http, part.Endpoints[s.cfg.Region])
	if err != nil { // Its probe reports a participant that does not answer.
		s.log.Debug("could not ask a participant what its database waits for", "participant", part.Name, "err", err)
	}
	return cause
}

// explainStalls never changes whether a component needs a failover.
func explainStalls(components []health.Component, stalled map[string]health.Component) {
	for i, c := range components {
		switch stall, isStalled := stalled[c.Name]; {
		case !isStalled || c.Kind != health.Participant:
		case c.Up:
			components[i] = stall
		case c.HasTimedOut, c.Degraded:
			components[i].Cause = stall.Cause
			components[i].Reason = stall.Reason
		}
	}
}

// markFencesAhead compares the participants' fences with the arbiter, if a call has recently been refused as stale.
func (s *Server) markFencesAhead(ctx context.Context, components []health.Component) {
	if time.Since(time.UnixMilli(s.staleCallMillis.Load())) > paths.Window {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout/2)
	defer cancel()
	for i, c := range components {
		part := s.regions.place.Registry().Table().Named(c.Name)
		if c.Kind != health.Participant || !c.Up || part == nil || part.Can == nil || !part.Can.Fenced {
			continue
		}
		switch ahead, err := s.countFencesAhead(ctx, part.Endpoints[s.cfg.Region]); {
		case err != nil: // Status reports a participant or an arbiter that does not answer.
			s.log.Debug("could not compare a participant's fences with the arbiter", "participant", c.Name, "err", err)
		case ahead > 0:
			components[i] = health.Observed(c.Kind, c.Region, c.Name, fmt.Errorf("its fences of %d slots are ahead of the arbiter; a copy of this deployment has called it, or the arbiter was restored", ahead))
			components[i].FenceAhead = true
			components[i].Runbook = "runbooks/arbiter-lost.md"
		}
	}
}

// countFencesAhead reads the owners last, so that a concurrent move cannot count.
func (s *Server) countFencesAhead(ctx context.Context, endpoint string) (int, error) {
	type fence struct {
		Slot  int        `json:"slot"`
		Epoch slot.Epoch `json:"epoch"`
	}
	var fences []fence
	if err := (protocol.Client{HTTP: s.regions.http, Endpoint: endpoint, MaxBytes: adminclient.MaxBytes}).Get(ctx, protocol.State, &fences); err != nil {
		return 0, err
	}
	owners, err := s.regions.arbiter.Owners(ctx)
	if err != nil {
		return 0, err
	}
	return len(slices.DeleteFunc(fences, func(f fence) bool {
		return f.Slot < 0 || f.Slot >= slot.Count || owners[f.Slot].Status != slot.Active || f.Epoch <= owners[f.Slot].Epoch
	})), nil
}
