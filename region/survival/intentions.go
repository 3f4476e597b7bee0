package survival

import (
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the operators' standing orders, and the steps that carry out a drain.

// IntentionsKey is the key of Intentions in Table. They are not part of the roster, because older coordinators drop fields that they do not know.
const IntentionsKey = "intentions"

// Intentions are stored as JSON. Each change also rewrites the roster, which voids the steps that were planned without it.
// They only choose among the steps that the roster allows, so no safety argument depends on them.
type Intentions struct {
	// AutomationOff stops automatic failovers, recoveries and failbacks. Steps that keep the arbiter from filling continue.
	AutomationOff bool `json:"automation_off,omitempty"`
	// Drains has the regions that should have no slots.
	Drains map[string]Drained `json:"drains,omitempty"`
	// Heirs has, by region, the region that an operator has chosen to take its slots. Another takes them if that one cannot.
	Heirs map[string]string `json:"heirs,omitempty"`
	// Homes has, by region, the slots that a drain has moved and that will return to it.
	Homes map[string][]int `json:"homes,omitempty"`
	// AbortedMillis has, by region, the Unix time at which an operator last aborted its failback.
	AbortedMillis map[string]int64 `json:"aborted_ms,omitempty"`
}

// Drained describes an operator's drain of a region.
type Drained struct {
	// KeepOut forbids the region's promotion and recovery. Otherwise it serves as a last resort.
	KeepOut bool   `json:"keep_out,omitempty"`
	Who     string `json:"who,omitempty"`
	Why     string `json:"why,omitempty"`
}

// NoteHome says where a slot will return, unless an earlier drain has.
func (i *Intentions) NoteHome(n int, region string) {
	if i.HomeOf(n) != "" {
		return
	}
	if i.Homes == nil {
		i.Homes = map[string][]int{}
	}
	i.Homes[region] = append(i.Homes[region], n)
}

// HomeOf returns the region to which a drained slot will return, or "".
func (i *Intentions) HomeOf(n int) string {
	for region, slots := range i.Homes {
		if slices.Contains(slots, n) {
			return region
		}
	}
	return ""
}

// ForgetHomes drops the notes on some of a region's slots.
func (i *Intentions) ForgetHomes(region string, forgets func(n int) bool) {
	if slots, isNoted := i.Homes[region]; isNoted {
		i.Homes[region] = slices.DeleteFunc(slots, forgets)
	}
}

// AwaitsReturn reports whether a drain has moved a slot that is not back in its region yet.
func (i *Intentions) AwaitsReturn(region string, owners *slot.Map) bool {
	return slices.ContainsFunc(i.Homes[region], func(n int) bool { return owners[n].Region != region || owners[n].Status != slot.Active })
}

// isDrained holds after an operator's command, and while the region's coordinators stop with --drain-on-stop.
func (v *View) isDrained(region string) bool {
	_, isOrdered := v.Intentions.Drains[region]
	return isOrdered || v.region(region).Leaving
}

func (v *View) isKeptOut(region string) bool { return v.Intentions.Drains[region].KeepOut }

// heirOf returns the region that should take another's slots, or "". A drained one is the last resort.
func (v *View) heirOf(from string) string {
	candidates := slices.Concat([]Health{*v.region(v.Intentions.Heirs[from])}, v.Regions)
	candidates = slices.DeleteFunc(candidates, func(h Health) bool { return h.Name == from || !v.canAct(h) })
	if len(candidates) == 0 {
		return ""
	}
	return candidates[max(0, slices.IndexFunc(candidates, func(h Health) bool { return !v.isDrained(h.Name) }))].Name
}

// drain hands a drained region's slots to the watcher's. A region that is about to stop is then put out, so that no opening waits for it.
func (v *View) drain(h *Health) Action {
	isDue := v.isDrained(h.Name) && v.isCurrent(h.Name) && v.heirOf(h.Name) == v.Self && !v.isDrained(v.Self)
	// Such a slot cannot be handed over before its earlier owner has been recovered.
	isRecovering := func(o slot.Owner) bool { return o.Region == h.Name && o.Lost != 0 }
	if !isDue || v.region(v.Self).Healthy == 0 || slices.ContainsFunc(v.Owners[:], isRecovering) {
		return Action{}
	}
	// A drained region has slots again after it has stood in for this one, and should keep them until this one has proved itself.
	if m := v.Roster.Regions[v.Self]; m.Displaced && !h.Leaving && !v.hasWaitedForFailback(v.region(v.Self)) {
		return Action{}
	}
	action := Action{Kind: Drain, Region: h.Name, Why: "an operator has drained it"}
	if h.Leaving {
		action.Why = "its coordinators are stopping"
	}
	if h.Leaving || v.isKeptOut(h.Name) {
		action.Then = v.Roster.PutOut(h.Name, action.Why, false, v.NowMillis)
	} else if !v.isInvolved(h.Name) {
		return Action{}
	}
	return action
}

// hasWaitedForFailback starts the wait again after an operator has aborted a failback.
func (v *View) hasWaitedForFailback(h *Health) bool {
	m, abortedMillis := v.Roster.Regions[h.Name], v.Intentions.AbortedMillis[h.Name]
	wait := FailbackWait(m, v.FailbackAfter)
	if abortedMillis > 0 && time.Duration(v.NowMillis-abortedMillis)*time.Millisecond <= wait {
		return false
	}
	// A drain is no fault, and an overloaded survivor loses more by waiting than a first failback risks.
	if isNeeded := v.region(v.Self).isOverloaded && m.Failovers <= 1 && m.Relapses == 0; !m.Displaced || isNeeded {
		return h.Healthy > longestGap
	}
	// The survivor serves as badly as this region did, so it would be replaced if it did not share the traffic.
	if needsRelief := m.PassedProbes && v.region(v.Self).Worse[h.Name] >= MoveCost; needsRelief {
		return h.Healthy > rejoinWait(m)
	}
	if m.Relapses > 0 { // It should have been current for the whole wait.
		wait += rejoinWait(m)
	}
	return h.Healthy > wait
}

// Stop says what a coordinator that has asked for a drain should do.
type Stop int

const (
	// AwaitDrain means that it should keep serving.
	AwaitDrain Stop = iota
	// StopDrained means that its region has no slots, and that nothing waits for it.
	StopDrained
	// StopBesidePeer means that another coordinator of its region continues.
	StopBesidePeer
	// StopUndrained means that no other region could take its slots.
	StopUndrained
	// StopUnlessHeirReports is StopUndrained while a region has no report. One that has just become ready may not have reported yet.
	StopUnlessHeirReports
)

// DecideStop is for a watcher whose own report has Leaving.
func DecideStop(v View) Stop {
	isHeir := func(h Health) bool {
		ignoresDrains := slices.ContainsFunc(h.Reports, func(r Report) bool { return !r.FollowsIntentions })
		mayBecomeCurrent := v.isCurrent(h.Name) || !v.Intentions.AutomationOff
		return h.Name != v.Self && len(h.Reports) > 0 && !ignoresDrains && mayBecomeCurrent && !v.isDrained(h.Name)
	}
	switch {
	case !v.region(v.Self).Leaving:
		return StopBesidePeer
	case v.Roster.IsOut(v.Self) && !v.isInvolved(v.Self):
		return StopDrained
	case v.Roster.Phase != On:
		return StopUndrained
	case slices.ContainsFunc(v.Regions, isHeir):
		return AwaitDrain
	case slices.ContainsFunc(v.Regions, func(h Health) bool { return len(h.Reports) == 0 }):
		return StopUnlessHeirReports
	}
	return StopUndrained
}
