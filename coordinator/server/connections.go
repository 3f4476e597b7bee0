package server

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/access"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/place"
)

// This file probes the addresses that payments need. A firewall can block those and leave the admin port open.
// No probe reads a store, so an overloaded database is not taken for a link fault.

// watchConnections probes for status, unless the watcher of --survive region does so.
func (s *Server) watchConnections(ctx context.Context) {
	for {
		if !delay.Wait(ctx, clock.UntilTick(paths.ProbeEvery)) {
			return
		}
		if !s.usesSurvival() {
			s.probeConnections(ctx)
			s.probeMembers(ctx)
			tasks.RoundEnded(ctx, nil) // A failed probe is a result.
		}
	}
}

// probeConnections returns survival.Report.Blocked.
func (s *Server) probeConnections(ctx context.Context) (blocked []string) {
	table := s.regions.place.Registry().Table()
	if table == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	var probes sync.WaitGroup
	failed := map[health.Target]bool{}
	probe := func(target health.Target, run func() error) {
		probes.Go(func() {
			err := s.noteProbe(target, run)
			mu.Lock()
			defer mu.Unlock()
			failed[target] = err != nil
		})
	}
	for name, region := range s.regions.place.Topology().Regions {
		if name == s.cfg.Region {
			region.Grpc = s.ownPeers()
		}
		for _, address := range region.Grpc {
			probe(health.Target{Kind: health.Coordinator, Region: name, Name: address}, func() error { return s.peers.Probe(ctx, address) })
		}
		for _, part := range table.Replicated() {
			probe(health.Target{Kind: health.Participant, Region: name, Name: part.Name}, func() error {
				_, err := place.Probe(ctx, s.regions.http, part.Endpoints[name])
				return err
			})
		}
	}
	probes.Wait()
	dead := removeDeadEverywhere(failed)
	s.regions.deadEverywhere.Store(&dead)
	return blockedRegions(s.cfg.Region, failed)
}

// removeDeadEverywhere removes and returns the participants that have failed their probes in every region.
// They say nothing about any link, and would hide a blocked port by making every region look blocked from within.
func removeDeadEverywhere(failed map[health.Target]bool) (dead []string) {
	answers := map[string]bool{}
	for target, hasFailed := range failed {
		if target.Kind == health.Participant {
			answers[target.Name] = answers[target.Name] || !hasFailed
		}
	}
	for name, isAnswering := range answers {
		if !isAnswering {
			dead = append(dead, name)
		}
	}
	maps.DeleteFunc(failed, func(target health.Target, _ bool) bool {
		return target.Kind == health.Participant && !answers[target.Name]
	})
	return dead
}

// blockedRegions returns the regions in which a participant has failed its probe, or every coordinator.
func blockedRegions(self string, failed map[health.Target]bool) (blocked []string) {
	hasCoordinator := map[string]bool{self: true}
	for target, hasFailed := range failed {
		if target.Kind == health.Coordinator && !hasFailed {
			hasCoordinator[target.Region] = true
		}
	}
	for target, hasFailed := range failed {
		if hasFailed && (target.Kind == health.Participant || !hasCoordinator[target.Region]) {
			blocked = append(blocked, target.Region)
		}
	}
	slices.Sort(blocked)
	return slices.Compact(blocked)
}

// ownPeers returns the addresses that the region's other coordinators advertise.
func (s *Server) ownPeers() (addresses []string) {
	if view := s.runner.View(); view != nil {
		for _, member := range view.Members {
			if member.ID != s.member.ID {
				addresses = append(addresses, member.GRPC)
			}
		}
	}
	return addresses
}

// probeMembers returns the error of each member of the arbiter.
func (s *Server) probeMembers(ctx context.Context) map[string]error {
	return s.regions.arbiter.TimeMembers(ctx, func(endpoint string, took time.Duration, err error) {
		s.connections.Note(health.Target{Kind: health.ArbiterMember, Name: endpoint}, took, err)
	})
}

func (s *Server) noteProbe(target health.Target, run func() error) error {
	began := time.Now()
	err := s.countStoreProbe(target, run)
	s.connections.Note(target, time.Since(began), err)
	return err
}

// troubledConnections returns RegionStatus.Connections, which viewers can read.
func (s *Server) troubledConnections() []health.Connection {
	all := s.connections.Troubled()
	for i, c := range all {
		all[i].Error = text.ShortenCause(access.MaskURLs(text.WithoutJSON(c.Error)), 300)
	}
	return all
}
