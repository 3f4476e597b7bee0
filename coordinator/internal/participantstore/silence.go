package participantstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file completes an entry under --survive region while a region is silent. checkpoints.go has what replaces its testimony.

// testimony is what the arbiter says about a database.
type testimony struct {
	// isComplete means that it has a checkpoint of every definition that the database has acknowledged.
	isComplete bool
	// mayLackCalls means that the owners have changed since the database's last checkpoint of them.
	mayLackCalls bool
}

// hearArbiter learns the checkpoints. It returns the zero value in a deployment that does not survive a region.
func (w *Witness) hearArbiter(ctx context.Context, id string) (testimony, error) {
	if w.Owners == nil {
		return testimony{}, nil
	}
	if known := w.Owners(); known != nil && !survival.AnyStrict(known) {
		return testimony{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, consultTimeout)
	defer cancel()
	epochSum, err := w.learnCheckpoints(ctx, id)
	if err != nil || epochSum == 0 {
		return testimony{}, err
	}
	roster, _, rosterErr := w.Arbiter.Roster(ctx)
	owners, err := w.Arbiter.Owners(ctx)
	if err := errors.Join(rosterErr, err); err != nil {
		return testimony{}, fmt.Errorf("read the roster and the owners: %w", err)
	}
	isComplete := roster.Phase == survival.On && roster.Checkpoints && survival.AllStrict(owners) && w.hasOnlyReplicated(id)
	return testimony{isComplete: isComplete, mayLackCalls: epochSum != survival.EpochSum(owners)}, nil
}

// needsNoConsent reports whether a database in this region may be admitted although a region with slots has not heard of it.
//
// That holds while this region has no slots. No transaction then depends on the database, so two copies can spend nothing twice.
// The silent region may still deliver a definition to the other copy, but cannot store its checkpoint.
func (w *Witness) needsNoConsent(ctx context.Context, id string, serves func(region string, n int) bool) (bool, error) {
	isOwn := false
	for site, b := range w.Bindings() {
		isOwn = isOwn || b.ID == id && site.Region == w.Region
	}
	hasSlots := slices.ContainsFunc(slotRange(0, slot.Count-1), func(n int) bool { return serves(w.Region, n) })
	if !isOwn || hasSlots {
		return false, nil
	}
	heard, err := w.hearArbiter(ctx, id)
	return heard.isComplete, err
}

// checkWithoutRegion ends an entry that has missed a region. It returns a later report, which may refuse the database.
// mayBeCopy means that the server is new, and that its token is stored.
func (w *Witness) checkWithoutRegion(ctx context.Context, endpoint string, entered storecheck.Report, mayBeCopy bool) (storecheck.Report, error) {
	id := entered.Identity.ID
	heard, err := w.hearArbiter(ctx, id)
	if err != nil || !mayBeCopy || !heard.isComplete {
		return entered, err
	}
	report, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoCheck})
	switch {
	case err != nil || refused(id, report):
		return report, err
	case report.Server != entered.Server:
		return report, errSeveralServers
	case !heard.mayLackCalls || report.Identity.Mark != "":
		return report, nil
	}
	return w.beginReplay(ctx, endpoint, report)
}

// beginReplay starts the recovery of a database that has every checkpoint. It takes no try until the silent region's calls are replayed.
// The new generation also keeps that region from calling the database outdated when it returns.
func (w *Witness) beginReplay(ctx context.Context, endpoint string, checked storecheck.Report) (storecheck.Report, error) {
	found := checked.Identity
	site, err := w.siteOf(found.ID)
	if err != nil {
		return checked, err
	}
	generation, err := w.NextGeneration(ctx, site, found.Generation)
	if err != nil {
		return checked, err
	}
	next := storecheck.Identity{ID: found.ID, Generation: generation, Deployment: found.Deployment, Region: found.Region}
	marked, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoBegin, Identity: next})
	if err != nil {
		return checked, fmt.Errorf("mark the database: %w", err)
	}
	if marked.Server != checked.Server {
		return checked, errSeveralServers
	}
	w.Log.Warn("replaying a silent region's calls to a participant's new database server", "participant", site.Database, "generation", generation)
	return marked, w.storeIntact(ctx, site, generation)
}

// storeIntact repeats its write, because the entry of another process may change the binding.
func (w *Witness) storeIntact(ctx context.Context, site Site, generation int64) error {
	for {
		if err := w.readBindings(ctx); err != nil {
			return err
		}
		b := w.Bindings()[site]
		b.Intact = max(b.Intact, generation)
		if err := w.store(ctx, site, b); !errors.Is(err, arbiter.ErrChanged) {
			return err
		}
	}
}

// IsIntact reports whether a database's latest recovery needs no source, because it has every definition and everything that this region knew.
func (w *Witness) IsIntact(id string) bool {
	generation := w.Position(id).Generation
	for _, b := range w.Bindings() {
		if b.ID == id && b.Intact == generation {
			return true
		}
	}
	return false
}
