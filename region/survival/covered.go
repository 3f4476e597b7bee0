package survival

import (
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file decides about a region that is out while the arbiter has everything that it lacks.

// promote makes the watcher's covered region current once every current one has failed.
//
// It first puts those out. Nobody can then acknowledge a definition, so the last step finds all of them in the arbiter.
// A deposed region can still decide, but removes no decision that this one lacks.
func (v *View) promote(self *Health) Action {
	m := v.Roster.Regions[v.Self]
	// A region cannot take slots from its own epoch, which an unfinished failover would require.
	isBeingTaken := func(o slot.Owner) bool { return o.Status == slot.Taken && o.Region != v.Self }
	if !m.Covered || self.Healthy == 0 || slices.ContainsFunc(v.Owners[:], isBeingTaken) {
		return Action{}
	}
	action := Action{Region: v.Self, Why: "no region is current, and the arbiter has what it lacks", Then: v.Roster.with(v.Self, m.in(Current))}
	for i := range v.Regions {
		other := &v.Regions[i]
		if v.Roster.Regions[other.Name].State != Current {
			continue
		}
		why := failure(self, other)
		if why == "" {
			return Action{}
		}
		action = v.depose(other.Name, why)
	}
	action.Kind = Promote
	return action
}

func (v *View) trim(h *Health) Action {
	m := v.Roster.Regions[h.Name]
	isOverdue := v.KeepFor > 0 && m.LeftMillis > 0 && v.NowMillis-m.LeftMillis > v.KeepFor.Milliseconds()
	if v.leads() && m.State == Joining && v.OverBudget && h.Healthy > longestWait {
		return v.depose(h.Name, "it does not catch up, and the arbiter is over its budget")
	}
	if !v.leads() || m.State != Out || m.Trimmed || !v.OverBudget && !isOverdue {
		return Action{}
	}
	m.Covered = false
	m.Trimmed = true
	return Action{Kind: Record, Region: h.Name, Why: "the arbiter cannot keep what it lacks any longer", Then: v.Roster.with(h.Name, m)}
}

// uncover precedes every recovery.
func (v *View) uncover(h *Health) Action {
	m := v.Roster.Regions[h.Name]
	if !m.Covered || v.rejoin(h).Kind != Recover && v.rebuild(h).Kind != Recover {
		return Action{}
	}
	m.Covered = false
	return Action{Kind: Record, Region: h.Name, Why: "its recovery begins", Then: v.Roster.with(h.Name, m)}
}
