package storerecovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file begins the recovery of a database that was set aside; participantstore/aside.go has the argument.

func (r *recovery) id() string { return r.Witness.Bindings()[r.site].ID }

// mayResume reports whether this region's databases that are set aside may be recovered now.
func (s *Service) mayResume(ctx context.Context) bool {
	roster, _, err := s.Witness.Arbiter.Roster(ctx)
	if err != nil {
		s.Log.Debug("could not read whether this region is current", "err", err)
	}
	return err == nil && isServing(roster, s.Region)
}

func isServing(roster survival.Roster, region string) bool {
	return len(roster.NotCurrent([]string{region})) == 0
}

// suspendAbandoned sets the databases aside again whose recovery has ended with its process, and cannot start now.
func (s *Service) suspendAbandoned(ctx context.Context) {
	replicas, problems := s.Witness.Replicas(), s.Witness.Problems()
	for site, binding := range replicas {
		if site.Region != s.Region || !replicas.IsIncomplete(site) || replicas.IsAside(site) {
			continue
		}
		progress, exists := s.progressOf(site.Database)
		isRunning := exists && !progress.hasEnded()
		if isRunning || problems[site] != nil && s.isDue(ctx, site, problems[site], false) {
			continue
		}
		if err := s.Witness.SuspendAside(ctx, binding.ID); err != nil {
			s.Log.Warn("could not set a participant's database aside again; retrying", "participant", site.Database, "err", err)
		}
	}
}

// shareConsent passes an operator's consent to the other recoveries of a database that was set aside, which would suspend it again.
// The caller holds Service.mu.
func (s *Service) shareConsent(site participantstore.Site) {
	replicas := s.Witness.Replicas()
	for _, r := range s.recoveries {
		if replicas.IsIncomplete(site) && replicas[r.site].ID == replicas[site].ID {
			r.acceptLoss.Store(true)
		}
	}
}

// resumeAside fails unless the database has a source. It stays aside until then, so that nothing waits for it.
func (r *recovery) resumeAside(ctx context.Context) error {
	if !r.Witness.Replicas().IsIncomplete(r.site) {
		return nil
	}
	roster, row, err := r.Witness.Arbiter.Roster(ctx)
	if err != nil {
		return err
	}
	if r.owners = r.Place.Owners(); r.owners == nil {
		return errors.New("the slots' owners are not known yet")
	}
	if !isServing(roster, r.Region) {
		return stop{error: errors.New("it is set aside, and is recovered once its region has rejoined")}
	}
	for _, database := range r.sharing(r.Witness.Table()) {
		sources, unusable := r.sources(ctx, &database)
		if len(sources) == 0 && !r.acceptLoss.Load() {
			return r.suspendAside(ctx, errors.Join(fmt.Errorf("it is set aside, and no other region can supply %s", database.Name), unusable))
		}
		for _, source := range sources {
			if err := r.demoteSource(ctx, &database, source); err != nil {
				return fmt.Errorf("tell %s in %s its homes: %w", database.Name, source, err)
			}
		}
	}
	return r.Witness.ResumeAside(ctx, r.id(), row)
}

// suspendAside returns cause.
func (r *recovery) suspendAside(ctx context.Context, cause error) error {
	if !r.Witness.Replicas().IsIncomplete(r.site) {
		return cause
	}
	return errors.Join(cause, r.Witness.SuspendAside(ctx, r.id()))
}

// demoteSource ends the homes that the last replica may have kept, because its region has rejoined while it was dead.
func (r *recovery) demoteSource(ctx context.Context, database *registry.Participant, source string) error {
	var elsewhere []storecheck.Home
	for n, owner := range r.owners {
		if owner.Region != source && owner.Status == slot.Active {
			elsewhere = append(elsewhere, storecheck.Home{Slot: n, Epoch: int64(owner.Epoch)})
		}
	}
	if len(elsewhere) == 0 {
		return nil
	}
	return r.client(database.Endpoints[source]).Post(ctx, protocol.Homes, elsewhere, nil)
}

// sharing returns this region's participants that use the database.
func (r *recovery) sharing(table *registry.Table) (databases []registry.Participant) {
	for _, database := range table.Databases() {
		if r.Witness.Bindings()[participantstore.Site{Region: r.Region, Database: database.Name}].ID == r.id() {
			databases = append(databases, database)
		}
	}
	return databases
}
