package survival

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file turns the coordinators' reports into how long each region has been silent, failing or cut off.

// ReportPrefix starts the key of each coordinator's report in Table.
const ReportPrefix = "report/"

// Report is what a coordinator writes to the arbiter every second.
type Report struct {
	Region string `json:"region"`
	Member string `json:"member"`
	// Beat differs between any two reports of a member.
	Beat uint64 `json:"beat"`
	// Peers counts the region's running coordinators. Wants means that this one has --survive region.
	Peers int  `json:"peers"`
	Wants bool `json:"wants,omitempty"`
	// Stopping marks the last report of an orderly stop.
	Stopping bool `json:"stopping,omitempty"`
	// FailingStore names its etcd or journal, and FailingService a replicated participant, if that commits nothing.
	FailingStore   string `json:"failing_store,omitempty"`
	FailingService string `json:"failing_service,omitempty"`
	// LacksService means that a failing participant or store has no fault that a recovery could repair.
	LacksService bool `json:"lacks_service,omitempty"`
	// Unreachable lists the regions whose coordinators do not answer this one.
	Unreachable []string `json:"unreachable,omitempty"`
	// Blocked lists those whose gRPC addresses or replicated participants do not answer it. That may include its own.
	Blocked []string `json:"blocked,omitempty"`
	// Draining means that it is finishing its requests before a stop, and may have closed its gRPC port.
	Draining bool `json:"draining,omitempty"`
	// Stalled lists the regions for which it keeps decisions, and whose journals have not advanced in such a slot for StalledFor.
	Stalled []string `json:"stalled,omitempty"`
	// Stranded lists the regions that have handed over a slot whose accounts this coordinator could not fetch,
	// or from which its region has taken a slot without serving it.
	Stranded []string `json:"stranded,omitempty"`
	// Problem says why its last action has failed.
	Problem string `json:"problem,omitempty"`

	// These are set only while the roster is Entering, and hold for the owners with that EpochSum.
	// Adopted lists the slots that it holds at their epochs, with their accounts. Protected lists those of them that are strict,
	// and whose unfinished transactions would all survive the region.
	EpochSum  uint64 `json:"epoch_sum,omitempty"`
	Adopted   []int  `json:"adopted,omitempty"`
	Protected []int  `json:"protected,omitempty"`
}

// The times after which a region is failed over.
const (
	SilentFor = 5 * time.Second
	// RestartingFor replaces SilentFor after an orderly stop.
	RestartingFor = 30 * time.Second
	FailingFor    = 30 * time.Second
	CutOffFor     = 15 * time.Second
	// StalledFor applies only while the arbiter is over its budget.
	StalledFor = 5 * time.Minute
)

// longestGap is the longest time between two readings that counts. After a longer one, the arbiter may have had no majority, so
// that nobody could report.
const longestGap = 3 * time.Second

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
	// Healthy is how long it has been reporting, not failing, and connected in both directions to the observer.
	Healthy time.Duration
}

func (h *Health) isSilent() bool {
	return h.Silent >= RestartingFor || h.Silent >= SilentFor && !h.Restarting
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

// Detector keeps one observer's timers. The zero value is ready. It is not safe for concurrent use.
type Detector struct {
	beats   map[string]beat
	regions map[string]Health
}

type beat struct {
	number uint64
	age    time.Duration
}

// Age returns how long a member's report has not changed.
func (d *Detector) Age(member string) time.Duration { return d.beats[member].age }

// Observe takes a linearizable reading of all reports, oldest first, and the time since the previous one. self is the observer's region.
func (d *Detector) Observe(self string, regions []string, reports []Report, elapsed time.Duration) []Health {
	if elapsed > longestGap {
		*d, elapsed = Detector{}, 0
	}
	elapsed = max(elapsed, time.Nanosecond)
	beats := map[string]beat{}
	for _, r := range reports {
		last, isKnown := d.beats[r.Member]
		beats[r.Member] = beat{r.Beat, lasting(isKnown && last.number == r.Beat, last.age, elapsed)}
	}
	d.beats = beats

	now := map[string]Health{}
	for _, name := range regions {
		now[name] = d.gather(name, reports, elapsed)
	}
	for name, h := range now {
		for other := range maps.Keys(now) {
			isCutOff := h.isCutOffFrom(now[other])
			h.CutOff[other] = lasting(isCutOff, d.regions[name].CutOff[other], elapsed)
		}
	}
	all := make([]Health, len(regions))
	for i, name := range regions {
		h := now[name]
		if name != self && now[self].Silent >= longestGap { // The arbiter may be refusing every region's reports.
			h.Silent = 0
		}
		isHealthy := len(h.Reports) > 0 && h.Failing == 0 && h.CutOff[self] == 0 && now[self].CutOff[name] == 0
		h.Healthy = lasting(isHealthy, d.regions[name].Healthy, elapsed)
		now[name], all[i] = h, h
	}
	d.regions = now
	return all
}

func (d *Detector) gather(region string, reports []Report, elapsed time.Duration) Health {
	last := d.regions[region]
	h := Health{Name: region, Silent: last.Silent + elapsed, Restarting: last.Restarting, CutOff: map[string]time.Duration{}}
	for _, r := range reports {
		age := d.Age(r.Member)
		if r.Region != region {
			continue
		}
		if age <= h.Silent { // Ages are equal after the timers have restarted, and the later report is then the newer.
			h.Silent, h.Restarting = age, r.Stopping
		}
		if age < SilentFor && !r.Stopping {
			h.Reports = append(h.Reports, r)
		}
	}
	slices.SortFunc(h.Reports, func(a, b Report) int { return cmp.Compare(a.Member, b.Member) })
	h.Failing = lasting(h.all(func(r Report) bool { return r.FailingStore != "" || r.FailingService != "" }), last.Failing, elapsed)
	h.StoreFailing = lasting(h.all(func(r Report) bool { return r.FailingStore != "" }), last.StoreFailing, elapsed)
	return h
}

// lasting returns how long a condition has held.
func lasting(holds bool, before, elapsed time.Duration) time.Duration {
	if !holds {
		return 0
	}
	return before + elapsed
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
