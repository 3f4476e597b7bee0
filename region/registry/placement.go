package registry

import (
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Placement says where a participant keeps its data (ADR 11). The values are stored in the arbiter.
type Placement string

const (
	// Shared means that every endpoint serves the same data. Calls go to the region that owns the account's slot.
	Shared Placement = "shared"
	// Pinned means that each account exists in one region only. No other region answers for it.
	Pinned Placement = "pinned"
	// Replicated means that Lockstep keeps a replica of each account in every region.
	Replicated Placement = "replicated"
)

// Restrict removes the capabilities that Lockstep must not use under a declared placement.
func (pl Placement) Restrict(can Capabilities) Capabilities {
	if pl == Shared || pl == Pinned {
		can.Apply, can.Hold, can.Movable = false, false, false
	}
	return can
}

// EffectivePlacement returns the declared placement, or else the one that follows from the capabilities and endpoints.
func (p *Participant) EffectivePlacement() Placement {
	if p.Placement != "" {
		return p.Placement
	}
	if p.Can != nil && p.Can.Apply {
		return Replicated
	}
	previous := ""
	for _, endpoint := range p.Endpoints {
		if previous != "" && previous != baseOf(endpoint) {
			return Pinned
		}
		previous = baseOf(endpoint)
	}
	return Shared
}

// Replicated returns the participants whose effective placement is Replicated. The result is read-only.
func (t *Table) Replicated() []*Participant { return t.replicated }

// Movable reports whether a planned handover moves the participant's accounts.
func (p *Participant) Movable() bool { return p.Can != nil && p.Can.Movable }

// DataRegion returns the region whose endpoint has the current data of the accounts in slot n.
// regionName translates a region index into its name.
func (p *Participant) DataRegion(n int, owner slot.Owner, regionName func(index int) string) string {
	if p.EffectivePlacement() != Pinned {
		return owner.Region
	}
	for region, slots := range p.Pins {
		if _, found := slices.BinarySearch(slots, n); found {
			return region
		}
	}
	switch {
	case len(p.Endpoints) == 1:
		return slices.Collect(maps.Keys(p.Endpoints))[0]
	case owner.Lost != 0:
		return regionName(owner.Lost.Region())
	case owner.Forced():
		return regionName(owner.Seal.Epoch.Region())
	}
	return owner.Region
}

// UpdatePins records where a pinned participant's accounts are, so that later changes of ownership do not redirect its calls.
// It keeps existing pins, drops those of a participant whose accounts follow their slots, and reports whether it changed p.
func (p *Participant) UpdatePins(owners *slot.Map, regionName func(index int) string) bool {
	had := len(p.Pins) > 0
	if p.EffectivePlacement() != Pinned || p.Movable() {
		p.Pins = nil
		return had
	}
	if had {
		return false
	}
	pins := map[string][]int{}
	for n, owner := range owners {
		region := p.DataRegion(n, owner, regionName)
		pins[region] = append(pins[region], n)
	}
	p.Pins = pins
	return true
}
