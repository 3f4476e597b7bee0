package survival

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file chooses the regions that serve. Observations only choose among the regions that the roster allows, so a wrong choice costs a pause.

// MoveCost is the lost traffic that justifies a failover, in time during which everything fails. It is a little more than a failover
// loses, so that failovers cannot cost more than the faults do, and so that a database can switch to its standby without one.
const MoveCost = 5 * time.Second

// clearLead is the difference in lost traffic that makes one end of a faulty link the worse one.
const clearLead = MoveCost / 10

// Choice names a region that should stop serving.
type Choice struct {
	Region string
	Why    string
	// WasRunning means that it has served badly, and was not silent. Such a fault often comes and goes.
	WasRunning bool
	// PassesProbes means that only real calls have shown the fault, so its probes will not show the fault's end.
	PassesProbes bool
}

// Choose returns the regions that the watcher's own should replace, in the order of their indexes. It may be current or covered.
func Choose(v View) (choices []Choice) {
	self := v.region(v.Self)
	for i := range v.Regions {
		other := &v.Regions[i]
		if other == self || v.Roster.IsOut(other.Name) {
			continue
		}
		if choice := v.judge(self, other); choice.Why != "" {
			choice.Region = other.Name
			choices = append(choices, choice)
		}
	}
	return choices
}

func (v *View) judge(self, other *Health) Choice {
	isCurrent := v.isCurrent(self.Name)
	// A full arbiter would stop every payment, so this rule also holds while the automation is off.
	isFitter := self.Healthy > 0 && (!isStalled(self.Name, v.Roster, v.Regions) || v.outranks(self, other))
	if isCurrent && v.OverBudget && isFitter && isStalled(other.Name, v.Roster, v.Regions) {
		return Choice{Why: "it has stopped replicating, and the arbiter is over its budget"}
	}
	if v.Intentions.AutomationOff && (!isCurrent || v.ownsSlots(other.Name)) {
		return Choice{}
	}
	if why := v.absence(other); why != "" {
		return Choice{Why: why}
	}
	if other.Healthy > 0 { // Its record only counts while it is losing traffic again.
		return Choice{}
	}
	if other.Worse[self.Name] >= MoveCost {
		passesProbes := other.Failing == 0
		if passesProbes && v.mayInheritFault(self, other) {
			return Choice{}
		}
		return Choice{Why: other.worstPart(), WasRunning: true, PassesProbes: passesProbes}
	}
	// If each end waits for the other, or the better one does not act, either may act in the end.
	lost := other.LinkLoss[self.Name]
	if isCurrent && (lost >= mostAccrued || lost >= MoveCost && v.outranks(self, other)) {
		passesProbes := self.CutOff[other.Name] == 0 && other.CutOff[self.Name] == 0
		return Choice{Why: fmt.Sprintf("its link to %s is down or slow", self.Name), WasRunning: true, PassesProbes: passesProbes}
	}
	return Choice{}
}

// sharingTime is how long a region waits for its rejoin and failback to relieve a survivor, before it replaces the survivor after all.
const sharingTime = 2 * time.Minute

// mayInheritFault reports whether the other region's fault may follow the traffic, as a hot account or a lack of capacity does.
// The watcher's region would then look healthy only because it is idle, and the fault would come back with the slots.
func (v *View) mayInheritFault(self, other *Health) bool {
	m := v.Roster.Regions[self.Name]
	// Both regions have now served the same traffic badly, so only sharing it can help.
	if hasMovedWithSlots := m.PassedProbes && m.Displaced && other.servedWell < provenAfter; hasMovedWithSlots {
		return self.Healthy <= rejoinWait(m)+sharingTime
	}
	return !v.ownsSlots(self.Name) && self.Healthy <= rejoinWait(m)
}

// IsRebalancing reports whether slots are moving, a region has yet to rejoin, or the watcher's region has no slots.
// The regions then do unequal work, so late calls in one of them say less about its health.
func (v *View) IsRebalancing() bool {
	for _, m := range v.Roster.Regions {
		if m.State != Current {
			return true
		}
	}
	return len(v.Moving) > 0 || !v.ownsSlots(v.Self)
}

// absence says why a region serves nobody, or returns "". Nothing is gained by waiting for a drained one.
func (v *View) absence(h *Health) string {
	isDrained := v.isDrained(h.Name)
	switch {
	case isDrained && h.Restarting && len(h.Reports) == 0:
		return "it was drained, and has stopped"
	case v.Roster.Regions[h.Name].State == Joining && (h.Leaving || v.isKeptOut(h.Name)):
		return "it was drained before it had rejoined"
	case isDrained && h.Failing > 0 && !v.isInvolved(h.Name):
		return "it was drained, and " + h.worstPart()
	case h.Vanished:
		return "it answers no pings, and has stopped reporting to the arbiter"
	case h.isSilent():
		return fmt.Sprintf("it has not reported to the arbiter for %v", h.Silent.Truncate(time.Second))
	}
	return ""
}

// outranks decides which of two regions continues when their link fails. self is current.
func (v *View) outranks(self, other *Health) bool {
	lead := other.Worse[self.Name] - self.Worse[other.Name]
	switch {
	case !v.isCurrent(other.Name):
		return true
	case v.isKeptOut(self.Name) != v.isKeptOut(other.Name):
		return v.isKeptOut(other.Name)
	case lead.Abs() >= clearLead: // A drained region serves if the other cannot, and would have to wait longer once it is out.
		return lead > 0
	case v.isDrained(self.Name) != v.isDrained(other.Name):
		return v.isDrained(other.Name)
	case v.ownsSlots(self.Name) != v.ownsSlots(other.Name):
		return v.ownsSlots(self.Name)
	}
	return v.index(self.Name) < v.index(other.Name)
}

// worstPart describes the region's most serious fault for people.
func (h *Health) worstPart() string {
	why, worst := "it has been failing or slow", 0.0
	for _, r := range h.Reports {
		if name := cmp.Or(r.FailingStore, r.FailingService); name != "" && h.Failing > 0 {
			return name + " fails its probes"
		}
		for _, p := range r.Parts {
			if isUnused := p.Kind == Participant && len(r.Usage) > 0 && r.Usage[p.Name] == 0; isUnused { // It has not counted in the choice.
				continue
			}
			if share := badShare(p.Calls, false); p.Region == h.Name && share > worst {
				why, worst = fmt.Sprintf("%.0f%% of its calls to %s %s were late or failed", 100*share, p.Kind, p.Name), share
			}
		}
	}
	return why
}

// The times for which a region must be healthy before it rejoins, after it has served badly. Every opening of an account waits for a region that has rejoined.
const (
	firstRejoinWait   = 20 * time.Second
	longestRejoinWait = 20 * time.Minute
)

// relapses returns Member.Relapses for a region that is put out.
// A fault that fails probes needs only a short wait, because the probes must pass throughout it.
func (c Choice) relapses(m Member) int {
	switch hasJustReturned := m.State == Joining || m.Displaced; {
	case !c.WasRunning:
		return m.Relapses
	case c.PassesProbes:
		return m.Relapses + 1
	case hasJustReturned:
		return max(m.Relapses, min(m.Relapses+1, 2))
	}
	return max(m.Relapses, 1)
}

// rejoinWait is at least the time that the other watchers need to see that the region is healthy.
func rejoinWait(m Member) time.Duration {
	if m.Relapses == 0 {
		return longestGap
	}
	return min(firstRejoinWait<<(2*min(m.Relapses-1, 3)), longestRejoinWait)
}

// replaces reports whether a region is among some choices.
func replaces(choices []Choice, region string) (Choice, bool) {
	i := slices.IndexFunc(choices, func(c Choice) bool { return c.Region == region })
	if i < 0 {
		return Choice{}, false
	}
	return choices[i], true
}
