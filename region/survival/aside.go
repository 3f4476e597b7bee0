package survival

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// This file chooses the participants' databases without which a region rejoins, or is promoted.

// SetAsideAfter lets a database start after a power loss. Once it is set aside, it needs another region before it serves again.
const SetAsideAfter = 15 * time.Second

// ownParts returns a region's reports of its own replicated participants, by name.
func (h *Health) ownParts() map[string][]Part {
	parts := map[string][]Part{}
	for _, r := range h.Reports {
		for _, p := range r.Parts {
			if p.Kind == Participant && p.Region == h.Name {
				parts[p.Name] = append(parts[p.Name], p)
			}
		}
	}
	return parts
}

// probesShow reports whether all of a region's coordinators have found one of some causes at a participant.
func (h *Health) probesShow(participant string, causes ...Cause) bool {
	parts := h.ownParts()[participant]
	return len(parts) > 0 && !slices.ContainsFunc(parts, func(p Part) bool { return !slices.Contains(causes, p.Cause) })
}

func (h *Health) timeLacking(last map[string]time.Duration, elapsed time.Duration) {
	h.lacking = map[string]time.Duration{}
	for name := range h.ownParts() {
		h.lacking[name] = lasting(h.probesShow(name, Down, TimedOut), last[name], elapsed)
	}
}

func (h *Health) hasLongLacked(participant string) bool {
	return h.lacking[participant] >= SetAsideAfter
}

func (h *Health) spares(participant string) bool {
	return slices.ContainsFunc(h.ownParts()[participant], func(p Part) bool { return p.Spared })
}

func (h *Health) lacksData(participant string) bool {
	return slices.ContainsFunc(h.ownParts()[participant], func(p Part) bool { return p.LacksData })
}

func (h *Health) sparesAny() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(h.ownParts())), h.spares)
}

// isBusiest goes by the latest traffic, because a deployment that starts has none. It is false if there never was any.
func isBusiest(participant string, regions []Health) bool {
	usage, most := map[string]int{}, 0
	for _, h := range regions {
		for name, n := range h.lastUsage {
			usage[name] += n
			most = max(most, usage[name])
		}
	}
	return most > 0 && usage[participant] == most
}

// Dispensable returns the participants that fail their probes in a region, while another one works there and is busier.
// Without any traffic, every other one counts as busier.
func Dispensable(region string, regions []Health) (names []string) {
	h := (&View{Regions: regions}).region(region)
	hasWorkingOne := false
	for _, name := range slices.Sorted(maps.Keys(h.ownParts())) {
		switch {
		case h.probesShow(name, Works):
			hasWorkingOne = true
		case isBusiest(name, regions):
			return nil
		default:
			names = append(names, name)
		}
	}
	if !hasWorkingOne {
		return nil
	}
	return names
}

// Passes reports whether a participant passes all of its probes in a region.
func Passes(region, participant string, regions []Health) bool {
	return (&View{Regions: regions}).region(region).probesShow(participant, Works)
}

// setAside applies to the watcher's region while it is not current.
//
// It names the databases that are dead there. It also names those that it must copy and cannot, because they are dead in every
// current region. A covered region must copy only the databases that it reports as lacking data.
// It leaves out one whose replica is known to be outdated, because this one may have the only intact data.
func (v *View) setAside() Action {
	if !v.Roster.Checkpoints || v.isInvolved(v.Self) {
		return Action{}
	}
	self := v.region(v.Self)
	current := slices.DeleteFunc(slices.Clone(v.Regions), func(h Health) bool { return !v.isCurrent(h.Name) })
	dispensable := Dispensable(v.Self, v.Regions)
	var names []string
	for _, name := range slices.Sorted(maps.Keys(self.ownParts())) {
		isDead := self.hasLongLacked(name) && slices.Contains(dispensable, name)
		mustCopy := !v.Roster.Regions[v.Self].Covered || self.lacksData(name)
		lacksSource := mustCopy && !slices.ContainsFunc(current, func(h Health) bool {
			return !h.hasLongLacked(name) || !slices.Contains(Dispensable(h.Name, v.Regions), name)
		})
		hasReplica := slices.ContainsFunc(current, func(h Health) bool { return !h.probesShow(name, Outdated) })
		if (isDead || lacksSource) && hasReplica && !self.spares(name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return Action{}
	}
	return Action{Kind: SetAside, Region: v.Self, Databases: strings.Join(names, ","), Why: "it continues without the database of " + strings.Join(names, " and ")}
}
