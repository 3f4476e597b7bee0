package participantstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file sets a dead database aside under --survive region, so that its region can rejoin or be promoted without it.
//
// Setting it aside gives it a new generation. It then refuses every call until it is recovered from another region's replica, which
// also restores its fences. Nothing has to wait for it meanwhile, because that recovery replaces whatever was skipped:
//  1. A step skips the database only if the arbiter has it as asideWaiting after the skipped work became known.
//  2. The recovery ends that state before it takes its generation and reads its source, and only while both regions are current.
//  3. A database is set aside only while a current region has a replica that is not. The last replica therefore has everything.
//
// That last replica may be dead too. It can be skipped without a new generation, because no other can have accepted anything.

// Aside is the state of a database that was set aside. The texts are stored.
type Aside string

const (
	asideEnded   Aside = ""
	asideWaiting Aside = "waiting"
	// asideRecovering means that nothing skips the database any more, and that it is not complete yet.
	asideRecovering Aside = "recovering"
)

// Replicas says which databases are set aside.
type Replicas map[Site]Binding

// LoadReplicas reads them from the arbiter.
func LoadReplicas(ctx context.Context, a *arbiter.Arbiter) (Replicas, error) {
	bindings, err := loadBindings(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("read the participants' databases: %w", err)
	}
	return bindings, nil
}

// dropOutdatedAside ends the skipping of a shared database that an older release has recovered through only one of its sites.
func dropOutdatedAside(bindings map[Site]Binding) {
	for site, b := range bindings {
		isRecovered := func(other Site) bool { return bindings[other].Aside == "" && bindings[other].Generation > b.Generation }
		if b.Aside != "" && slices.ContainsFunc(sitesOf(bindings, b.ID), isRecovered) {
			b.Aside = ""
			bindings[site] = b
		}
	}
}

// IsAside reports whether a database is set aside, and its recovery has not begun.
func (r Replicas) IsAside(site Site) bool { return r[site].Aside == asideWaiting }

// IsIncomplete reports whether a database is set aside, or is being recovered from that.
func (r Replicas) IsIncomplete(site Site) bool { return r[site].Aside != "" }

// MaySkip reports whether a region may rejoin, or be promoted, without its database of a participant.
func (r Replicas) MaySkip(region string, database *registry.Participant, isDown bool) bool {
	if r.IsAside(Site{region, database.Name}) {
		return true
	}
	return isDown && allOthers(region, database, r.IsAside)
}

// IsLast reports whether a region has the only complete database of a participant that has several.
func (r Replicas) IsLast(region string, database *registry.Participant) bool {
	return allOthers(region, database, r.IsIncomplete)
}

func allOthers(region string, database *registry.Participant, holds func(Site) bool) bool {
	for other := range database.Endpoints {
		if other != region && !holds(Site{other, database.Name}) {
			return false
		}
	}
	return len(database.Endpoints) > 1
}

// Replicas returns what the arbiter has last reported.
func (w *Witness) Replicas() Replicas { return w.Bindings() }

// MaySkip is Replicas.MaySkip for this region. The arbiter confirms a true answer, in a read that concurrent calls share.
func (w *Witness) MaySkip(ctx context.Context, database *registry.Participant, isDown bool) (bool, error) {
	if !w.Replicas().MaySkip(w.Region, database, isDown) {
		return false, nil
	}
	found, _, err := w.replicaReads.Read(ctx, []string{""})
	return err == nil && found[""].MaySkip(w.Region, database, isDown), err
}

func (w *Witness) readReplicas(ctx context.Context, _ []string) (map[string]Replicas, error) {
	replicas, err := LoadReplicas(ctx, w.Arbiter)
	return map[string]Replicas{"": replicas}, err
}

// SetAside sets some databases of this region aside. It fails if the roster has changed since row was read.
func (w *Witness) SetAside(ctx context.Context, databases []string, roster survival.Roster, row arbiter.In) error {
	if err := w.readBindings(ctx); err != nil {
		return err
	}
	var failures error
	for _, database := range databases {
		if err := w.setAside(ctx, database, databases, roster, row); err != nil {
			failures = errors.Join(failures, fmt.Errorf("set the database of %s aside: %w", database, err))
		}
	}
	return failures
}

// setAside also sets aside the participants that share the database. They must all be among dead.
func (w *Witness) setAside(ctx context.Context, database string, dead []string, roster survival.Roster, row arbiter.In) error {
	bindings := w.Bindings()
	own := bindings[Site{w.Region, database}]
	if own.Aside == asideWaiting {
		return nil
	}
	if own.Generation == 0 {
		return ErrUnsupported
	}
	guards := []arbiter.In{row}
	for _, site := range sitesOf(bindings, own.ID) {
		if site.Region != w.Region || !slices.Contains(dead, site.Database) {
			return fmt.Errorf("%s uses the same database", site)
		}
		if database := w.Table().Named(site.Database); database == nil || database.Can == nil || !database.Can.Apply || !database.Can.History {
			return fmt.Errorf("%s could not copy its history from another region", site.Database)
		}
		replica, exists := completeReplica(bindings, site, roster)
		if !exists {
			return errors.New("no current region has a complete replica of it")
		}
		guards = append(guards, bindings[replica].rowOf(replica))
	}
	return w.storeAside(ctx, bindings, own.ID, asideWaiting, guards...)
}

func sitesOf(bindings map[Site]Binding, id string) (sites []Site) {
	for site, b := range bindings {
		if b.ID == id {
			sites = append(sites, site)
		}
	}
	return sites
}

// completeReplica returns a site of the same participant in a current region.
func completeReplica(bindings map[Site]Binding, of Site, roster survival.Roster) (_ Site, exists bool) {
	for site, b := range bindings {
		isOther := site.Database == of.Database && site.Region != of.Region
		if isOther && b.Generation > 0 && b.Aside == "" && roster.Regions[site.Region].State == survival.Current {
			return site, true
		}
	}
	return Site{}, false
}

// ResumeAside ends the skipping of a database that is set aside. row is the roster in which this region and its sources are current.
func (w *Witness) ResumeAside(ctx context.Context, id string, row arbiter.In) error {
	return w.changeAside(ctx, id, asideWaiting, asideRecovering, row)
}

// SuspendAside sets a database aside again, because its recovery cannot continue.
func (w *Witness) SuspendAside(ctx context.Context, id string) error {
	return w.changeAside(ctx, id, asideRecovering, asideWaiting)
}

// EndAside records that a recovery has given a database everything. It fails if that database was set aside again meanwhile.
// The database then counts as intact, so a recovery that is interrupted before it removes its mark resumes without a source.
// A snapshot from the middle of the copy has the same generation and mark. The checkpoint comes first, so that it is refused.
func (w *Witness) EndAside(ctx context.Context, id string, generation int64) error {
	if err := w.readBindings(ctx); err != nil {
		return err
	}
	bindings := w.Bindings()
	if w.Position(id).Generation != generation || slices.ContainsFunc(sitesOf(bindings, id), Replicas(bindings).IsAside) {
		return errReplaced
	}
	if !slices.ContainsFunc(sitesOf(bindings, id), Replicas(bindings).IsIncomplete) {
		return nil
	}
	row, err := w.Arbiter.Get(ctx, checkpointTable, w.Region+"/"+id+"/recovered")
	if err != nil {
		return fmt.Errorf("read the checkpoint of the last recovery: %w", err)
	}
	if err := w.storeCheckpoint(ctx, row, []string{id}, nil); err != nil {
		return err
	}
	return w.storeAside(ctx, bindings, id, asideEnded)
}

func (w *Witness) changeAside(ctx context.Context, id string, from, to Aside, guards ...arbiter.In) error {
	if err := w.readBindings(ctx); err != nil {
		return err
	}
	bindings := w.Bindings()
	if !slices.ContainsFunc(sitesOf(bindings, id), func(site Site) bool { return bindings[site].Aside == from }) {
		return nil
	}
	return w.storeAside(ctx, bindings, id, to, guards...)
}

func (w *Witness) storeAside(ctx context.Context, bindings map[Site]Binding, id string, state Aside, guards ...arbiter.In) error {
	var rows []arbiter.In
	generation := w.Position(id).Generation
	for _, site := range sitesOf(bindings, id) {
		b := bindings[site]
		b.Aside = state
		switch state {
		case asideWaiting:
			b.Generation = generation + 1
		case asideEnded:
			b.Intact = generation
		case asideRecovering:
		}
		row, err := b.encode(site)
		if err != nil {
			return err
		}
		rows = append(rows, row)
	}
	if _, err := w.Arbiter.PutUnder(ctx, rows, guards...); err != nil {
		return err
	}
	return w.readBindings(ctx)
}
