package survival

import "slices"

// This file decides about a region that is not current while the arbiter has everything that it lacks.

// promote makes the watcher's covered region current once it should replace every current one.
//
// It first puts those out. Nobody can then acknowledge a definition, so the last step finds all of them in the arbiter.
// A deposed region can still decide, but removes no decision that this one lacks.
func (v *View) promote() Action {
	m := v.Roster.Regions[v.Self]
	if PromotionBlocker(*v, v.Self) != Unblocked {
		return Action{}
	}
	choices := Choose(*v)
	var action Action
	for _, other := range v.Regions {
		if !v.isCurrent(other.Name) {
			continue
		}
		choice, isChosen := replaces(choices, other.Name)
		if !isChosen {
			return Action{}
		}
		action = v.depose(choice)
	}
	if action.Then == nil {
		if v.JustChanged && v.givesPrecedence() {
			return Action{}
		}
		action = Action{Region: v.Self, Why: "no region is current, and the arbiter has what it lacks", Then: v.Roster.with(v.Self, m.in(Current))}
	}
	action.Kind = Promote
	return action
}

// givesPrecedence reports whether another covered region should have the first chance of a promotion.
// Without that, a region that was just put out for a fault that its probes miss would promote itself again.
func (v *View) givesPrecedence() bool {
	left := v.Roster.Regions[v.Self].LeftMillis
	return slices.ContainsFunc(v.Regions, func(other Health) bool {
		m := v.Roster.Regions[other.Name]
		isCandidate := other.Name != v.Self && m.Covered && len(other.Reports) > 0 && other.Failing == 0 && !v.isKeptOut(other.Name)
		return isCandidate && m.LeftMillis < left
	})
}

// trim ends what the arbiter keeps for a region, at the budget or the age limit.
//
// A joining region is never Trimmed. Its admission rests on heads that were read earlier, so the later decisions must wait for it.
func (v *View) trim(h *Health) Action {
	m := v.Roster.Regions[h.Name]
	isOverdue := v.KeepFor > 0 && m.LeftMillis > 0 && v.NowMillis-m.LeftMillis > v.KeepFor.Milliseconds()
	if !v.leads() || !v.OverBudget && !isOverdue {
		return Action{}
	}
	switch {
	case m.State == Joining && m.Covered:
		m.Covered = false
	case m.State == Joining && v.OverBudget && h.Healthy > longestWait:
		return v.depose(Choice{Region: h.Name, Why: "it does not catch up, and the arbiter is over its budget"})
	case m.State == Out && !m.Trimmed:
		m.Covered = false
		m.Trimmed = true
	default:
		return Action{}
	}
	return Action{Kind: Record, Region: h.Name, Why: "the arbiter cannot keep what it lacks any longer", Then: v.Roster.with(h.Name, m)}
}
