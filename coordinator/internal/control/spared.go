package control

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file says which participants' databases an automatic rejoin leaves out. Each step asks anew, because one may die during the rejoin.

// spared has names from registry.Participant.Databases.
type spared struct {
	// skipped are those that the rejoining region may do without.
	skipped []string
	// unchecked also has those that another region cannot use. They are filled, but not compared or verified.
	unchecked []string
	// last are the rejoining region's working databases whose other replicas are all set aside. They need no source.
	last []string
}

// spared returns the zero value outside an automatic rejoin.
func (s deployment) spared(ctx context.Context) (found spared, _ error) {
	if s.rejoining == "" {
		return found, nil
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	reports, reportsErr := s.Arbiter.Reports(ctx, nil)
	replicas, replicasErr := participantstore.LoadReplicas(ctx, s.Arbiter)
	table, err := registry.Load(ctx, s.Arbiter)
	if err := errors.Join(reportsErr, replicasErr, err); err != nil {
		return found, err
	}
	regions := new(survival.Detector).Observe("", s.File.Names(), reports, 0)
	return chooseSpared(s.rejoining, table.Databases(), replicas, regions), nil
}

func chooseSpared(rejoining string, databases []registry.Participant, replicas participantstore.Replicas, regions []survival.Health) (found spared) {
	for _, database := range databases {
		isDown := func(region string) bool { return slices.Contains(survival.Dispensable(region, regions), database.Name) }
		isSkipped := replicas.MaySkip(rejoining, &database, isDown(rejoining))
		isUnusableElsewhere := slices.ContainsFunc(regions, func(h survival.Health) bool {
			return h.Name != rejoining && (isDown(h.Name) || replicas.IsIncomplete(participantstore.Site{Region: h.Name, Database: database.Name}))
		})
		if isSkipped {
			found.skipped = append(found.skipped, database.Name)
		}
		if replicas.IsLast(rejoining, &database) && survival.Passes(rejoining, database.Name, regions) {
			found.last = append(found.last, database.Name)
		}
		if isSkipped || isUnusableElsewhere {
			found.unchecked = append(found.unchecked, database.Name)
		}
	}
	return found
}

func withoutDatabases(all []registry.Participant, names []string) []registry.Participant {
	return slices.DeleteFunc(all, func(p registry.Participant) bool { return slices.Contains(names, p.Name) })
}

// databasesToFill is databases for a step that gives a region its data.
func (s deployment) databasesToFill(ctx context.Context) ([]registry.Participant, error) {
	all, participantsErr := s.Participants(ctx)
	left, err := s.spared(ctx)
	return withoutDatabases(registry.Databases(all), left.skipped), errors.Join(participantsErr, err)
}

// ignores reports whether a component of a region may fail.
func (s spared) ignores(rejoining string, c health.Component) bool {
	names := s.unchecked
	if c.Region == rejoining {
		names = s.skipped
	}
	return c.Kind == health.Participant && slices.Contains(names, c.Name)
}

// readAdoptions asks one coordinator which slots have usable accounts.
func (s deployment) readAdoptions(ctx context.Context, base string) (status engine.AdoptionStatus, _ error) {
	if err := s.Regions.CallAt(ctx, base, http.MethodGet, "/v1/region/accounts", &status); err != nil || len(status.Skipped) == 0 {
		return status, err
	}
	left, err := s.spared(ctx)
	return status.Without(left.unchecked), err
}
