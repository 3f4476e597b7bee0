package survival

import (
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file describes one region, as a watcher sees it.

// Health describes a region. Each duration is 0 if its condition does not hold.
type Health struct {
	Name string
	// Reports are those of its coordinators that have reported within SilentFor, ordered by member.
	Reports []Report
	Silent  time.Duration
	// Restarting means that its newest report is that of an orderly stop.
	Restarting bool
	// Failing is how long all of its coordinators have named a failing store or service. StoreFailing counts only stores.
	Failing, StoreFailing time.Duration
	// CutOff is how long none of its coordinators has reached another region that was reporting.
	CutOff map[string]time.Duration
	// Healthy is how long it has been reporting, passing its probes, serving as well as the observer, and connected to it in both directions.
	Healthy time.Duration

	// Vanished means that its reports and its answers to pings have stopped together.
	Vanished bool
	// Patience is Pulse.Patience, or 0 without pings.
	Patience time.Duration
	// Leaving means that all of its coordinators have asked for a drain, and are stopping or have stopped.
	Leaving bool
	// Worse is the traffic that it has lost, and that another region would have served. LinkLoss is that lost between it and another.
	// Both are in time during which everything failed, and they are 0 while the region is out.
	Worse, LinkLoss map[string]time.Duration

	// lacking is how long each of its participants has given no answer.
	lacking map[string]time.Duration
	// lastUsage is its latest Report.Usage that was not empty, also while it is silent.
	lastUsage map[string]int
	// hasRecentStop means that one of its coordinators has stopped in order within RestartingFor.
	hasRecentStop bool
	// hasLackedService means that a server has been down for a while since the region was put out.
	hasLackedService bool
	// servedWell is how long it has served its calls in time while the observer's slots were away. It no longer falls once it is provenAfter.
	servedWell time.Duration
	// isOverloaded means that many of its calls are late, and that its demand or a congestion explains it.
	isOverloaded bool
}

func (h *Health) isSilent() bool {
	if h.Restarting {
		return h.Silent >= RestartingFor
	}
	return h.Vanished || h.Silent >= max(SilentFor, 2*h.Patience)
}

// all is false for a region without reports.
func (h *Health) all(holds func(Report) bool) bool {
	return len(h.Reports) > 0 && !slices.ContainsFunc(h.Reports, func(r Report) bool { return !holds(r) })
}

func (h *Health) cannotReach(region string) bool {
	return h.all(func(r Report) bool { return slices.Contains(r.Unreachable, region) })
}

// isCutOffFrom blames the link only for what works within the other region.
func (h *Health) isCutOffFrom(other Health) bool {
	worksWithin := other.Failing == 0 && other.hasOpenPorts() && !other.isStopping()
	return len(other.Reports) > 0 && h.all(func(r Report) bool {
		return slices.Contains(r.Unreachable, other.Name) || worksWithin && slices.Contains(r.Blocked, other.Name)
	})
}

// isBlockedFrom also holds while the other region is failing, which a restart is enough for.
func (h *Health) isBlockedFrom(other *Health) bool {
	return other.hasOpenPorts() && h.all(func(r Report) bool { return slices.Contains(r.Blocked, other.Name) })
}

// isStopping holds from the start of a coordinator's drain until it may be expected back.
func (h *Health) isStopping() bool {
	return h.Restarting && h.Silent < RestartingFor || slices.ContainsFunc(h.Reports, func(r Report) bool { return r.Draining })
}

func (h *Health) hasOpenPorts() bool {
	return h.all(func(r Report) bool { return !slices.Contains(r.Blocked, h.Name) })
}

// AreCutOff reports whether the latest reports show a fault of the link between two regions, in either direction.
func AreCutOff(a, b string, reports []Report) bool {
	regions := new(Detector).Observe(a, []string{a, b}, reports, 0)
	return regions[0].CutOff[b] > 0 || regions[1].CutOff[a] > 0
}

// isStalled reports whether a current region has found that another one has stopped replicating.
func isStalled(region string, roster Roster, regions []Health) bool {
	return slices.ContainsFunc(regions, func(h Health) bool {
		return roster.Regions[h.Name].State == Current && slices.ContainsFunc(h.Reports, func(r Report) bool { return slices.Contains(r.Stalled, region) })
	})
}

func (h *Health) isStrandedBy(region string) bool {
	return slices.ContainsFunc(h.Reports, func(r Report) bool { return slices.Contains(r.Stranded, region) })
}

// covers reports whether the reports about these owners together list every slot.
func covers(regions []Health, owners *slot.Map, listed func(Report) []int) bool {
	slots, sum := map[int]bool{}, EpochSum(owners)
	for _, h := range regions {
		for _, r := range h.Reports {
			for _, n := range listed(r) {
				if r.EpochSum == sum {
					slots[n] = true
				}
			}
		}
	}
	return len(slots) == slot.Count
}
