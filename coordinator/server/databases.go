package server

import (
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// ownDatabases implements place.Databases from the witness and the watcher's probes. Both are built after the place.
type ownDatabases struct{ s *Server }

func (o ownDatabases) isDown(database string) bool {
	down := o.s.regions.downDatabases.Load()
	return down != nil && slices.Contains(*down, database)
}

func (o ownDatabases) isAside(database string) bool {
	return o.s.databases.Replicas().IsAside(participantstore.Site{Region: o.s.cfg.Region, Database: database})
}

func (o ownDatabases) IsUnusable(database string) bool {
	return o.isDown(database) || o.isAside(database)
}

func (o ownDatabases) MaySkip(ctx context.Context, database *registry.Participant) (bool, error) {
	return o.s.databases.MaySkip(ctx, database, o.isDown(database.Name))
}

func (o ownDatabases) Checkpointed(ctx context.Context, database string, deliver func(aside []string) error) error {
	return o.s.databases.Checkpointed(ctx, database, deliver)
}

// skipsEffects is applier.Config.Skips. Only a database that is set aside gets its postings in another way.
func (o ownDatabases) skipsEffects(ctx context.Context, database *registry.Participant) (bool, error) {
	return o.s.databases.MaySkip(ctx, database, false)
}

// isSpared is survival.Part.Spared. A region that has slots is judged by all of its databases, so that a better one replaces it.
func (o ownDatabases) isSpared(name string) bool {
	s := o.s
	table, owners := s.regions.place.Registry().Table(), s.regions.place.Owners()
	if table == nil || owners == nil || table.Named(name) == nil || countSlots(s.cfg.Region, s.homeOf) > 0 {
		return false
	}
	replicas := s.databases.Replicas()
	return replicas.IsIncomplete(participantstore.Site{Region: s.cfg.Region, Database: name}) || replicas.MaySkip(s.cfg.Region, table.Named(name), o.isDown(name))
}

// lacksData is survival.Part.LacksData. A database that has only restarted may be the last intact copy, and does not count.
// Every database counts if the region's etcd is empty, because its cover must then end, and each database is copied.
func (o ownDatabases) lacksData(name string) bool {
	if _, isEtcdEmpty := o.s.runner.Returning(); isEtcdEmpty {
		return true
	}
	site := participantstore.Site{Region: o.s.cfg.Region, Database: name}
	witness := o.s.databases
	problem := witness.Problems()[site]
	if problem == nil {
		return false
	}
	if problem.Cause == storecheck.Recovering {
		return !witness.IsIntact(witness.Bindings()[site].ID)
	}
	return slices.Contains([]storecheck.Cause{storecheck.Empty, storecheck.Foreign, storecheck.Behind}, problem.Cause)
}

// isAbandoned reports whether a region with slots serves without a participant that is dead everywhere.
// No other region would do better, and a region that counts as failing is blamed for its links and for any overload.
func (o ownDatabases) isAbandoned(name string) bool {
	dead := o.s.regions.deadEverywhere.Load()
	if dead == nil || !slices.Contains(*dead, name) || countSlots(o.s.cfg.Region, o.s.homeOf) == 0 {
		return false
	}
	usage := o.s.regions.parts.Usage()
	return len(usage) > 0 && usage[name] == 0
}
