package server

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/region/place"
)

// This file probes the addresses in other regions that payments need. A firewall can block those and leave the admin port open.
// No probe reads a store, so an overloaded database is not taken for a link fault.

// blockedRegions returns survival.Report.Blocked.
func (s *Server) blockedRegions(ctx context.Context) (blocked []string) {
	table := s.regions.place.Registry().Table()
	if table == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	var probes sync.WaitGroup
	probe := func(region string, answers func() bool) {
		probes.Go(func() {
			if !answers() {
				mu.Lock()
				defer mu.Unlock()
				blocked = append(blocked, region)
			}
		})
	}
	for name, region := range s.regions.place.Topology().Regions {
		if name != s.cfg.Region && len(region.Grpc) > 0 {
			probe(name, func() bool { return s.anyPeerAnswers(ctx, region.Grpc) })
		}
		for _, part := range table.Replicated() {
			probe(name, func() bool {
				_, err := place.Probe(ctx, s.regions.http, part.Endpoints[name])
				return err == nil
			})
		}
	}
	probes.Wait()
	slices.Sort(blocked)
	return slices.Compact(blocked)
}

func (s *Server) anyPeerAnswers(ctx context.Context, addresses []string) bool {
	var hasAnswered atomic.Bool
	var probes sync.WaitGroup
	for _, address := range addresses {
		probes.Go(func() {
			if s.peers.Answers(ctx, address) {
				hasAnswered.Store(true)
			}
		})
	}
	probes.Wait()
	return hasAnswered.Load()
}
