package participantstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file stores positions in the arbiter under --survive region, so that it can testify for a region that is silent.
//
// Only that region may know of two kinds of commit. One is an account definition that it has delivered. No journal has those, so a
// checkpoint precedes each acknowledgement, and a database that lacks it is refused. The other is a call of one of its transactions.
// A checkpoint after each change of the owners shows whether there can be such calls; silence.go then has them replayed.

const checkpointTable = "participant-checkpoint"

// checkpoint is a row of checkpointTable.
type checkpoint struct {
	Positions []storecheck.Position `json:"positions"`
	// EpochSum, unless 0, is survival.EpochSum of some owners. The positions imply every commit from before those.
	EpochSum uint64 `json:"epoch_sum,omitempty"`
}

func decodeCheckpoint(row arbiter.Row) (c checkpoint, _ error) {
	if row.Rev == 0 {
		return c, nil
	}
	if err := format.Positions.CheckJSON("checkpoint "+row.Key, row.Value); err != nil {
		return c, err
	}
	if err := json.Unmarshal(row.Value, &c); err != nil {
		return c, fmt.Errorf("decode the checkpoint %s: %w", row.Key, err)
	}
	return c, nil
}

func (w *Witness) learnPositions(positions []storecheck.Position) {
	for _, position := range positions {
		w.learn([]Knowledge{{Position: position}})
	}
}

// learnCheckpoints learns all checkpoints, and returns the highest EpochSum among those of one database.
func (w *Witness) learnCheckpoints(ctx context.Context, id string) (epochSum uint64, _ error) {
	rows, err := w.Arbiter.List(ctx, checkpointTable, "")
	if err != nil {
		return 0, fmt.Errorf("read the participants' checkpoints from the arbiter: %w", err)
	}
	for _, row := range rows {
		c, err := decodeCheckpoint(row)
		if err != nil {
			return 0, err
		}
		w.learnPositions(c.Positions)
		if slices.ContainsFunc(c.Positions, func(p storecheck.Position) bool { return p.ID == id }) {
			epochSum = max(epochSum, c.EpochSum)
		}
	}
	return epochSum, nil
}

// Checkpointed runs deliver, which writes to a participant's databases in any regions, and then stores their positions.
// deliver gets the regions that it may skip.
//
// It fails if a binding has changed since before deliver. An entry stores its token in a binding before it reads the checkpoints.
// Either that entry sees this checkpoint, or deliver has reached a server with the token.
func (w *Witness) Checkpointed(ctx context.Context, database string, deliver func(aside []string) error) error {
	bindings := w.Bindings()
	ids, guards := bindingsOf(bindings, database)
	var aside []string
	for site := range bindings {
		if site.Database == database && Replicas(bindings).IsAside(site) {
			aside = append(aside, site.Region)
		}
	}
	if err := deliver(aside); err != nil || len(ids) == 0 {
		return err
	}
	key := Site{w.Region, database}.key() + "/definitions"
	lastRevision, _ := w.checkpointRevisions.LoadOrStore(key, int64(0))
	err := w.storeCheckpoint(ctx, arbiter.Row{Key: key, Rev: lastRevision.(int64)}, ids, guards)
	if !errors.Is(err, arbiter.ErrChanged) {
		return err
	}
	stored, err := w.Arbiter.Get(ctx, checkpointTable, key) // Another process may have written it, and must not be forgotten.
	if err != nil {
		return err
	}
	theirs, err := decodeCheckpoint(stored)
	if err != nil {
		return err
	}
	w.learnPositions(theirs.Positions)
	return w.storeCheckpoint(ctx, stored, ids, guards)
}

// bindingsOf returns the ids of a participant's databases, and every binding to them. Participants can share a database.
func bindingsOf(bindings map[Site]Binding, database string) (ids []string, rows []arbiter.In) {
	for site, b := range bindings {
		if site.Database == database && !slices.Contains(ids, b.ID) {
			ids = append(ids, b.ID)
		}
	}
	for site, b := range bindings {
		if slices.Contains(ids, b.ID) {
			rows = append(rows, b.rowOf(site))
		}
	}
	return ids, rows
}

func (w *Witness) storeCheckpoint(ctx context.Context, row arbiter.Row, ids []string, guards []arbiter.In) (err error) {
	var c checkpoint
	for _, id := range ids {
		c.Positions = append(c.Positions, w.Position(id))
	}
	if row.Value, err = json.Marshal(c); err != nil {
		return err
	}
	revision, err := w.Arbiter.PutUnder(ctx, []arbiter.In{{Table: checkpointTable, Row: row}}, guards...)
	if err != nil {
		return fmt.Errorf("store a checkpoint: %w", err)
	}
	w.checkpointRevisions.Store(row.Key, revision)
	return nil
}

// checkpointOwners stores a checkpoint of a database in this region once the owners have changed, and no slot is moving.
func (w *Witness) checkpointOwners(ctx context.Context, database *registry.Participant) error {
	if w.Owners == nil || !w.hasOnlyReplicated(w.Bindings()[Site{w.Region, database.Name}].ID) {
		return nil
	}
	owners := w.Owners()
	if owners == nil || !survival.AllStrict(owners) || slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Status != slot.Active }) {
		return nil
	}
	key, epochSum := Site{w.Region, database.Name}.key()+"/owners", survival.EpochSum(owners)
	if stored, _ := w.checkpointedOwners.Load(key); stored == epochSum {
		return nil
	}
	if err := w.checkpointToken(ctx, key, database.Endpoints[w.Region], epochSum); err != nil {
		return err
	}
	w.checkpointedOwners.Store(key, epochSum)
	return nil
}

// CheckpointedIn runs work that gives a region's replicated databases what no journal has, and then stores their positions.
// Like Checkpointed, it fails if a binding has changed meanwhile.
func (w *Witness) CheckpointedIn(ctx context.Context, region string, work func() error) error {
	before := w.Bindings()
	if err := work(); err != nil {
		return err
	}
	var all errgroup.Group
	for site, b := range before {
		database := w.Table().Named(site.Database)
		if site.Region != region || b.Generation == 0 || database == nil || database.EffectivePlacement() != registry.Replicated {
			continue
		}
		if Replicas(before).MaySkip(region, database, true) { // It has been given nothing that only the arbiter had.
			continue
		}
		all.Go(func() error {
			if err := w.checkpointToken(ctx, site.key()+"/rejoin", database.Endpoints[region], 0, b.rowOf(site)); err != nil && !errors.Is(err, ErrUnsupported) {
				return fmt.Errorf("store a checkpoint of %s: %w", site, err)
			}
			return nil
		})
	}
	return all.Wait()
}

// checkpointToken stores a position that implies all of a database's commits so far.
func (w *Witness) checkpointToken(ctx context.Context, key, endpoint string, epochSum uint64, guards ...arbiter.In) error {
	row, err := w.Arbiter.Get(ctx, checkpointTable, key)
	if err != nil {
		return err
	}
	token := rand.Text()[:16]
	report, err := w.leaveToken(ctx, endpoint, token)
	if err != nil {
		return err
	}
	if report.Problem != nil {
		return report.Problem
	}
	position := storecheck.Position{ID: report.Identity.ID, Generation: report.Identity.Generation, Lanes: map[string]int64{token: 1}}
	if row.Value, err = json.Marshal(checkpoint{[]storecheck.Position{position}, epochSum}); err != nil {
		return err
	}
	_, err = w.Arbiter.PutUnder(ctx, []arbiter.In{{Table: checkpointTable, Row: row}}, guards...)
	return err
}

// hasOnlyReplicated reports whether every participant in a database gets all of its effects from the journal too.
func (w *Witness) hasOnlyReplicated(id string) bool {
	for site, b := range w.Bindings() {
		if b.ID != id {
			continue
		}
		if database := w.Table().Named(site.Database); database == nil || database.EffectivePlacement() != registry.Replicated {
			return false
		}
	}
	return id != ""
}
