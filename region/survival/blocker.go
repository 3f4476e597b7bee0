package survival

import (
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Blocker says what keeps a region that is not current from being promoted.
type Blocker string

const (
	// Unblocked means that the region is promoted once it should replace every current one.
	Unblocked Blocker = ""
	// NotCovered means that the arbiter does not have everything that it lacks.
	NotCovered Blocker = "not covered"
	// FailoverUnfinished means that another region is taking slots. A region cannot take slots from its own epoch, which finishing that would require.
	FailoverUnfinished Blocker = "failover unfinished"
	// KeptOut means that an operator's drain forbids its promotion.
	KeptOut Blocker = "kept out"
	// IsLeaving means that its coordinators are stopping.
	IsLeaving Blocker = "leaving"
	// Unhealthy means that its Health.Healthy is 0. A database that is blank or restored is not covered, so its participants must pass their probes.
	Unhealthy Blocker = "unhealthy"
	// AutomationIsOff means that a current region would have to be put out first, which only an operator may do now.
	AutomationIsOff Blocker = "automation off"
)

// PromotionBlocker returns the first thing that blocks a region's promotion. Those that no repair of the region removes come first.
func PromotionBlocker(v View, region string) Blocker {
	isBeingTaken := func(o slot.Owner) bool { return o.Status == slot.Taken && o.Region != region }
	isCurrent := func(h Health) bool { return v.isCurrent(h.Name) }
	switch h := v.region(region); {
	case !v.Roster.Regions[region].Covered:
		return NotCovered
	case slices.ContainsFunc(v.Owners[:], isBeingTaken):
		return FailoverUnfinished
	case v.isKeptOut(region):
		return KeptOut
	case h.Leaving:
		return IsLeaving
	case h.Healthy == 0:
		return Unhealthy
	case v.Intentions.AutomationOff && slices.ContainsFunc(v.Regions, isCurrent):
		return AutomationIsOff
	}
	return Unblocked
}
