package survival

import (
	"cmp"
	"slices"
	"time"
)

// This file turns a series of readings of the coordinators' reports into each region's Health.

const (
	// SilentFor is how long a region may miss its reports. Less is allowed if it also misses its pings, and more on a busy machine.
	SilentFor = 5 * time.Second
	// RestartingFor replaces SilentFor after an orderly stop without a drain.
	RestartingFor = 30 * time.Second
	// StalledFor applies only while the arbiter is over its budget.
	StalledFor = 5 * time.Minute

	// FailingFor was the time after which a failing region was failed over.
	//
	// Deprecated: Choose weighs the lost traffic against MoveCost.
	FailingFor = 30 * time.Second
	// CutOffFor was the time after which a link fault put a region out.
	//
	// Deprecated: Choose weighs the lost traffic against MoveCost.
	CutOffFor = 15 * time.Second
)

const (
	// longestGap is the longest time between two readings that counts. After a longer one, the arbiter may have had no majority, so
	// that nobody could report.
	longestGap = 3 * time.Second
	// usualGap is the longest time between two readings while the arbiter has a leader.
	usualGap = 1500 * time.Millisecond
	// A region has vanished only if it has missed two reports, and the observer's own have succeeded for the time of one.
	vanishedReports = 2 * time.Second
	ownReports      = time.Second
	// provenAfter is how long a survivor must serve well to show that it can carry the traffic that it has taken over.
	provenAfter = 2 * Window
	// strainEcho is how long the calls that a strain has delayed may still be reported as late.
	strainEcho = 2 * Window
	// strainedWeight is the weight of late calls during a strain or a congestion. It is not 0, because that may have nothing to do with them.
	strainedWeight = float64(MoveCost) / float64(sharingTime)
)

// Reading is one round of a watcher.
type Reading struct {
	// Self is the observer's region.
	Self    string
	Regions []string
	// Reports come from one linearizable read, and the oldest is first.
	Reports []Report
	// Elapsed is the time since the previous reading.
	Elapsed time.Duration
	Roster  Roster
	// Pulses has the observer's pings of the other regions.
	Pulses map[string]Pulse
	// IsSaturated means that the observer's machine has had no CPU time to spare during the last Window.
	IsSaturated bool
	// IsRebalancing is View.IsRebalancing.
	IsRebalancing bool
}

// isStrained reports whether a failover would only add to the observer's work, so that it would serve the traffic no sooner.
func (r Reading) isStrained() bool { return r.IsSaturated && r.IsRebalancing }

// Detector keeps what one observer remembers between readings. The zero value is ready. It is not safe for concurrent use.
type Detector struct {
	beats   map[string]beat
	regions map[string]Health
	// steady is for how long the readings have come without an unusual gap.
	steady time.Duration
	// strainedFor is how much longer the latest Reading.isStrained counts.
	strainedFor time.Duration
	congestion  congestion
	peak        int
}

type beat struct {
	number uint64
	// Both say for how long the number has not changed. age restarts after a gap in the readings.
	age, unchanged time.Duration
}

// Age returns how long a member's report has not changed.
func (d *Detector) Age(member string) time.Duration { return d.beats[member].age }

// Peak returns the highest number of calls that any region has served in time within one Window.
func (d *Detector) Peak() int { return d.peak }

// Observe is Read without a roster and without pings.
func (d *Detector) Observe(self string, regions []string, reports []Report, elapsed time.Duration) []Health {
	return d.Read(Reading{Self: self, Regions: regions, Reports: reports, Elapsed: elapsed})
}

// Read returns the health of the reading's regions, in their order.
func (d *Detector) Read(r Reading) []Health {
	elapsed := d.advance(r)
	all := make([]Health, len(r.Regions))
	for i, name := range r.Regions {
		all[i] = d.gather(name, r, elapsed)
	}
	if self := slices.IndexFunc(all, func(h Health) bool { return h.Name == r.Self }); self >= 0 && all[self].Silent >= longestGap {
		for i := range all {
			if i != self { // The arbiter may be refusing every region's reports.
				all[i].Silent = 0
			}
		}
	}
	traffic := measure(all, d.peak, d.congestion.excusesLateness())
	d.peak = traffic.peak
	d.congestion.observe(r, all, traffic, elapsed)
	now := map[string]Health{}
	for i := range all {
		d.compare(&all[i], all, traffic, r, elapsed)
		now[all[i].Name] = all[i]
	}
	d.regions = now
	return all
}

// advance ages the reports, and returns the time that counts as elapsed.
func (d *Detector) advance(r Reading) time.Duration {
	elapsed, hasGap := max(r.Elapsed, time.Nanosecond), r.Elapsed > longestGap
	d.strainedFor = max(0, d.strainedFor-elapsed)
	if r.isStrained() {
		d.strainedFor = strainEcho
	}
	d.steady = lasting(r.Elapsed <= usualGap, d.steady, elapsed)
	beats := map[string]beat{}
	for _, report := range r.Reports {
		last, isKnown := d.beats[report.Member]
		isUnchanged := isKnown && last.number == report.Beat
		beats[report.Member] = beat{report.Beat, lasting(isUnchanged && !hasGap, last.age, elapsed), lasting(isUnchanged, last.unchanged, elapsed)}
	}
	d.beats = beats
	if hasGap {
		d.regions = nil
		return time.Nanosecond
	}
	return elapsed
}

func (d *Detector) gather(region string, r Reading, elapsed time.Duration) Health {
	last := d.regions[region]
	h := Health{Name: region, Silent: last.Silent + elapsed, Restarting: last.Restarting, Leaving: last.Leaving && last.Restarting}
	h.lastUsage = last.lastUsage
	hasFreshReport := false
	for _, report := range r.Reports {
		if report.Region != region {
			continue
		}
		if len(report.Usage) > 0 {
			h.lastUsage = report.Usage
		}
		b := d.beats[report.Member]
		hasFreshReport = hasFreshReport || b.unchanged < vanishedReports
		h.hasRecentStop = h.hasRecentStop || report.Stopping && b.age < RestartingFor
		if b.age <= h.Silent { // Ages are equal after the timers have restarted, and the later report is then the newer.
			h.Silent = b.age
			h.Restarting = report.Stopping
			h.Leaving = report.Stopping && report.Leaving
		}
		if b.age < SilentFor && !report.Stopping {
			h.Reports = append(h.Reports, report)
		}
	}
	if pulse, isPinged := r.Pulses[region]; isPinged {
		h.Patience = pulse.Patience()
		h.Vanished = pulse.HasJustStopped() && !hasFreshReport && !h.Restarting && d.steady >= ownReports
	}
	if h.Vanished {
		h.Reports = nil
	}
	slices.SortFunc(h.Reports, func(a, b Report) int { return cmp.Compare(a.Member, b.Member) })
	if len(h.Reports) > 0 {
		h.Leaving = h.all(func(r Report) bool { return r.Leaving })
	}
	h.Failing = lasting(h.all(func(r Report) bool { return r.FailingStore != "" || r.FailingService != "" }), last.Failing, elapsed)
	h.StoreFailing = lasting(h.all(func(r Report) bool { return r.FailingStore != "" }), last.StoreFailing, elapsed)
	h.timeLacking(last.lacking, elapsed)
	lacksService := h.Failing > 2*MoveCost && h.all(func(r Report) bool { return r.LacksService })
	h.hasLackedService = r.Roster.IsOut(region) && (last.hasLackedService || lacksService)
	return h
}

// compare sets the fields of a region that depend on the others.
func (d *Detector) compare(h *Health, all []Health, traffic traffic, r Reading, elapsed time.Duration) {
	last := d.regions[h.Name]
	h.CutOff, h.Worse, h.LinkLoss = map[string]time.Duration{}, map[string]time.Duration{}, map[string]time.Duration{}
	h.isOverloaded = traffic.isStrained(h.Name)
	if isSurvivor := r.Roster.Regions[r.Self].Displaced && !r.Roster.IsOut(h.Name); isSurvivor {
		h.servedWell = lasting(last.servedWell >= provenAfter || traffic.servesWell[h.Name], last.servedWell, elapsed)
	}
	isHealthy := len(h.Reports) > 0 && h.Failing == 0
	for i := range all {
		other := &all[i]
		if other == h {
			continue
		}
		h.CutOff[other.Name] = lasting(h.isCutOffFrom(*other), last.CutOff[other.Name], elapsed)
		disadvantage, linkLoss := traffic.disadvantage(h, other, 1), traffic.linkLoss(h, other)
		if other.Name == r.Self {
			hasLostTooMuch := disadvantage > 0 && last.Worse[other.Name] >= MoveCost // Small losses add up too.
			isHealthy = isHealthy && disadvantage < leastLoss && linkLoss < leastLoss && !hasLostTooMuch
			// A region without traffic has few calls, so each bad one counts against one that has served badly before.
			isOnProbation := r.Roster.IsOut(h.Name) && r.Roster.Regions[h.Name].Relapses > 0
			isHealthy = isHealthy && (!isOnProbation || !traffic.hasBadCall(h, other))
		}
		if r.Roster.IsOut(h.Name) {
			continue
		}
		if h.Name == r.Self {
			isHealthy = isHealthy && disadvantage < leastLoss
		}
		if d.strainedFor > 0 && other.Name == r.Self {
			disadvantage = traffic.disadvantage(h, other, strainedWeight)
		}
		h.Worse[other.Name] = accrue(last.Worse[other.Name], disadvantage, elapsed)
		if !r.Roster.IsOut(other.Name) {
			h.LinkLoss[other.Name] = accrue(last.LinkLoss[other.Name], linkLoss, elapsed)
		}
	}
	h.Healthy = lasting(isHealthy, last.Healthy, elapsed)
}

// lasting returns how long a condition has held.
func lasting(holds bool, before, elapsed time.Duration) time.Duration {
	if !holds {
		return 0
	}
	return before + elapsed
}
