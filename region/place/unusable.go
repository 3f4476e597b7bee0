package place

import (
	"context"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps a database that is dead, hung or set aside from delaying the others.

// Databases says what is known of this region's databases. participantstore.Witness has the arguments for skipping one.
type Databases interface {
	// IsUnusable reports whether a database is set aside, or has failed its last probe. It only chooses when to call.
	IsUnusable(database string) bool
	// MaySkip reports whether a database needs neither its demotion nor its definitions.
	MaySkip(ctx context.Context, database *registry.Participant) (bool, error)
	// Checkpointed runs a delivery of definitions, and lets the arbiter notice a database that later lacks them.
	// deliver gets the regions in which the database is set aside.
	Checkpointed(ctx context.Context, database string, deliver func(aside []string) error) error
}

// splitUsable calls every database if none is usable, because nothing would be gained by skipping them.
func (p *Place) splitUsable(all []registry.Participant) (usable []registry.Participant, skipped []string) {
	for _, part := range all {
		if p.cfg.Databases != nil && p.cfg.Databases.IsUnusable(part.Name) {
			skipped = append(skipped, part.Name)
		} else {
			usable = append(usable, part)
		}
	}
	if len(usable) == 0 {
		return all, nil
	}
	return usable, skipped
}

func (p *Place) maySkip(ctx context.Context, part *registry.Participant) (bool, error) {
	if p.cfg.Databases == nil {
		return false, nil
	}
	return p.cfg.Databases.MaySkip(ctx, part)
}

// partialAdoptions remembers what the usable databases have adopted, while the engine repeats the adoption for another one.
type partialAdoptions struct {
	mu   sync.Mutex
	done map[partialKey]adoptedAs
}

type partialKey struct {
	database string
	slot     int
}

// adoptedAs changes when a slot must be adopted again.
type adoptedAs struct {
	epoch    slot.Epoch
	isAtRisk bool
}

func stateOf(m engine.Move, unrecovered map[int]bool) adoptedAs {
	return adoptedAs{m.Owner.Epoch, m.Owner.AtRiskFrom(unrecovered)}
}

// left returns the moves that a database has yet to adopt.
func (a *partialAdoptions) left(database string, moves []engine.Move, unrecovered map[int]bool) []engine.Move {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(moves), func(m engine.Move) bool { return a.done[partialKey{database, m.Slot}] == stateOf(m, unrecovered) })
}

func (a *partialAdoptions) note(database string, moves []engine.Move, unrecovered map[int]bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.done == nil {
		a.done = map[partialKey]adoptedAs{}
	}
	for _, m := range moves {
		a.done[partialKey{database, m.Slot}] = stateOf(m, unrecovered)
	}
}
