package participantstore

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file keeps the id of each database in the arbiter.

const bindingTable = "participant-store"

// Site is the database that a participant uses in one region. Database is a name from registry.Participant.Databases.
type Site struct{ Region, Database string }

func (s Site) String() string { return s.Database + " in " + s.Region }

func (s Site) key() string { return s.Region + "/" + s.Database }

// Binding says which database a site must have. Sites that share a database have the same ID.
type Binding struct {
	ID string `json:"id"`
	// Generation is the highest that a recovery was given. It is 0 until a database has the ID.
	Generation int64 `json:"generation"`

	revision int64
}

func loadBindings(ctx context.Context, a *arbiter.Arbiter) (map[Site]Binding, error) {
	rows, err := a.List(ctx, bindingTable, "")
	if err != nil {
		return nil, err
	}
	bindings := make(map[Site]Binding, len(rows))
	for _, row := range rows {
		b := Binding{revision: row.Rev}
		if err := format.Positions.CheckJSON("arbiter row "+row.Key, row.Value); err != nil {
			return nil, err
		}
		if err := json.Unmarshal(row.Value, &b); err != nil {
			return nil, fmt.Errorf("decode the binding of %s: %w", row.Key, err)
		}
		region, database, _ := strings.Cut(row.Key, "/")
		bindings[Site{region, database}] = b
	}
	return bindings, nil
}

// store writes a binding that is unchanged since it was read, and then reads all of them again.
func (w *Witness) store(ctx context.Context, site Site, b Binding) error {
	value, err := json.Marshal(b)
	if err != nil {
		return err
	}
	if _, err := w.Arbiter.Put(ctx, bindingTable, arbiter.Row{Key: site.key(), Value: value, Rev: b.revision}); err != nil {
		return fmt.Errorf("bind the database of %s: %w", site, err)
	}
	return w.readBindings(ctx)
}

func (w *Witness) readBindings(ctx context.Context) error {
	w.reading.Lock() // An older list must not replace a newer one.
	defer w.reading.Unlock()
	bindings, err := loadBindings(ctx, w.Arbiter)
	if err == nil {
		w.setBindings(bindings)
	}
	return err
}

// NextGeneration takes a generation for a site's recovery that is above found and all known ones.
// Every coordinator that learns of it refuses the earlier generations.
func (w *Witness) NextGeneration(ctx context.Context, site Site, found int64) (int64, error) {
	if err := w.readBindings(ctx); err != nil {
		return 0, err
	}
	b, bound := w.Bindings()[site]
	if !bound {
		return 0, fmt.Errorf("the database of %s is not registered", site)
	}
	b.Generation = max(b.Generation, found, w.Position(b.ID).Generation) + 1
	return b.Generation, w.store(ctx, site, b)
}

// Unbind removes a participant's bindings. A later registration adopts the databases that it then finds.
func Unbind(ctx context.Context, a *arbiter.Arbiter, p *registry.Participant) error {
	bindings, err := loadBindings(ctx, a)
	if err != nil {
		return err
	}
	for site, b := range bindings {
		if name, _, _ := strings.Cut(site.Database, "."); name != p.Name {
			continue
		}
		if err := a.Delete(ctx, bindingTable, site.key(), b.revision); err != nil {
			return fmt.Errorf("unbind the database of %s: %w", site, err)
		}
	}
	return nil
}
