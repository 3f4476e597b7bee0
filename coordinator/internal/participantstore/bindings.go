package participantstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/storecheck"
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
	// Token is that of the last entry that did not await a region without slots, or nil.
	Token *storecheck.Position `json:"token,omitempty"`
	// Intact is the last generation that was given to a database with every checkpoint, or that has ended its Aside. It may be 0.
	Intact int64 `json:"intact,omitempty"`
	// Aside is empty unless the database was set aside, and is not recovered yet.
	Aside Aside `json:"aside,omitempty"`

	revision int64
}

// rowOf returns the binding's row without its value, for a comparison of its revision.
func (b Binding) rowOf(site Site) arbiter.In {
	return arbiter.In{Table: bindingTable, Row: arbiter.Row{Key: site.key(), Rev: b.revision}}
}

func (b Binding) encode(site Site) (row arbiter.In, err error) {
	row = b.rowOf(site)
	row.Value, err = json.Marshal(b)
	return row, err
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
	dropOutdatedAside(bindings)
	return bindings, nil
}

// CheckedSites returns the databases whose replacement or rollback a coordinator would notice.
func CheckedSites(ctx context.Context, a *arbiter.Arbiter) (map[Site]bool, error) {
	bindings, err := loadBindings(ctx, a)
	checked := map[Site]bool{}
	for site, binding := range bindings {
		checked[site] = binding.Generation > 0
	}
	return checked, err
}

// store writes a binding that is unchanged since it was read, and then reads all of them again.
func (w *Witness) store(ctx context.Context, site Site, b Binding) error {
	row, err := b.encode(site)
	if err != nil {
		return err
	}
	if _, err := w.Arbiter.PutAll(ctx, row); err != nil {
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
	if b.Aside == asideWaiting { // Work is still being skipped. The write below fails if that has begun since the read.
		return 0, fmt.Errorf("the database of %s is set aside", site)
	}
	b.Generation = max(b.Generation, found, w.Position(b.ID).Generation) + 1
	return b.Generation, w.store(ctx, site, b)
}

// storeToken writes a token to one of its database's bindings. The database had every earlier token when it got this one.
func (w *Witness) storeToken(ctx context.Context, token storecheck.Position) error {
	if err := w.readBindings(ctx); err != nil {
		return fmt.Errorf("read the participants' databases from the arbiter: %w", err)
	}
	site, err := w.siteOf(token.ID)
	if err != nil {
		return err
	}
	b := w.Bindings()[site]
	b.Token = &token
	return w.store(ctx, site, b)
}

// siteOf returns any site of a database.
func (w *Witness) siteOf(id string) (Site, error) {
	for site, b := range w.Bindings() {
		if b.ID == id {
			return site, nil
		}
	}
	return Site{}, errors.New("the database is no longer registered")
}

// Relay tells a region the tokens in the arbiter. Call it after an operation is recorded, and before it gives that region the slots.
func Relay(ctx context.Context, a *arbiter.Arbiter, regions *adminclient.Client, region string, slots []int) error {
	bindings, err := loadBindings(ctx, a)
	if err != nil {
		return fmt.Errorf("read the participants' databases: %w", err)
	}
	for site, b := range bindings {
		if b.Token == nil {
			continue
		}
		if err := relayToken(ctx, regions, region, b.Token, slots); err != nil && !isOlderRelease(err) {
			return fmt.Errorf("tell %s which server has the database of %s: %w", region, site, err)
		}
	}
	return nil
}

func relayToken(ctx context.Context, regions *adminclient.Client, region string, token *storecheck.Position, slots []int) error {
	body, err := json.Marshal(token)
	if err != nil {
		return err
	}
	raw, err := regions.InTurn(ctx, region, http.MethodPost, PositionsPath, body)
	if err != nil {
		return err
	}
	var answers []Knowledge
	if err := json.Unmarshal(raw, &answers); err != nil {
		return fmt.Errorf("decode its answer: %w", err)
	}
	for _, answer := range answers {
		if slices.ContainsFunc(answer.UnstoredSlots, func(n int) bool { return slices.Contains(slots, n) }) {
			return errors.New("it could not store that in its etcd")
		}
	}
	return nil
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
