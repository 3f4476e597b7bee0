package control

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file reads what a preflight judges. The reads are concurrent, because most of them cross to another site.

type preflightFacts struct {
	members []Check
	// stores has the checks of the participants' databases, in the order of the regions.
	stores       [][]Check
	dep          arbiter.Deployment
	arbiterTook  time.Duration
	operation    string
	roster       survival.Roster
	loss         *Loss
	participants []probedParticipant
}

type probedParticipant struct {
	participant registry.Participant
	can         registry.Capabilities
	err         error
	// isComplete means that none of its endpoints was left out.
	isComplete bool
}

func (s Monitor) readPreflight(ctx context.Context, p *preflight, regions []Region, owners *slot.Map) (*preflightFacts, error) {
	facts := &preflightFacts{stores: make([][]Check, len(regions))}
	var reads errgroup.Group
	reads.Go(func() error { facts.members = s.memberWarnings(ctx); return nil })
	for i, r := range regions {
		if p.involves(r.Region) && r.Status != nil {
			reads.Go(func() error { facts.stores[i] = s.storeChecks(ctx, r.Region); return nil })
		}
	}
	limited, cancel := s.within(ctx)
	defer cancel()
	reads.Go(func() (err error) {
		began := time.Now()
		facts.dep, err = s.Arbiter.Deployment(limited)
		facts.arbiterTook = time.Since(began)
		return err
	})
	reads.Go(func() (err error) { facts.operation, err = s.inProgress(limited, owners); return err })
	reads.Go(func() (err error) { facts.roster, _, err = s.Arbiter.Roster(limited); return err })
	reads.Go(func() (err error) { facts.loss, err = s.declaredLoss(limited, p.To); return err })
	reads.Go(func() (err error) { facts.participants, err = s.probeParticipants(limited); return err })
	return facts, reads.Wait()
}

// probeParticipants asks no endpoint in a region that is left out.
func (s Monitor) probeParticipants(ctx context.Context) ([]probedParticipant, error) {
	table, err := registry.Load(ctx, s.Arbiter)
	if err != nil {
		return nil, err
	}
	all := make([]probedParticipant, len(table.All()))
	var probes sync.WaitGroup
	for i, participant := range table.All() {
		probes.Go(func() {
			asked := participant
			asked.Endpoints = maps.Clone(participant.Endpoints)
			maps.DeleteFunc(asked.Endpoints, func(region, _ string) bool { return slices.Contains(s.leftOut, region) })
			can, err := s.probe(ctx, &asked)
			all[i] = probedParticipant{participant, can, err, len(asked.Endpoints) == len(participant.Endpoints)}
		})
	}
	probes.Wait()
	return all, nil
}
