package oracle

import (
	"slices"
	"time"
)

// Exception names a case in which the product is known not to serve although a region could.
type Exception string

const (
	// MidTakeover means that a region has failed while it may have been taking another's slots. It must then return.
	MidTakeover Exception = "a survivor has failed during its takeover"
)

// Demand is a period in which requests must be served.
type Demand struct {
	From, Until time.Duration
	// Exception, unless empty, excuses a failure.
	Exception Exception
}

// history is what the faults so far imply about one region's data.
type history struct {
	// mayBeOut holds from outSince until the region has had time to rejoin.
	mayBeOut     bool
	outSince     time.Duration
	hasLostDisks bool
	// calm is for how long it has been able to rejoin.
	calm time.Duration
}

// timeline goes through a schedule, one period of unchanged faults at a time.
type timeline struct {
	Schedule
	regions map[string]*history
}

// Demands returns the periods before end in which the arbiter has a majority, some region could serve, and the bound has passed.
func (s Schedule) Demands(end time.Duration) (demands []Demand) {
	t := timeline{s, map[string]*history{}}
	for _, region := range s.Regions {
		t.regions[region] = &history{}
	}
	changes := s.changes(end)
	for i, from := range changes[:len(changes)-1] {
		until, faults := changes[i+1], s.active(from)
		t.begin(from, faults)
		d := Demand{From: s.settledAt(from), Until: until, Exception: t.exception(faults)}
		if d.From < d.Until && t.couldServe(from, faults) {
			demands = append(demands, d)
		}
		t.pass(from, until, faults)
	}
	return demands
}

// changes returns 0, each time at which a fault begins or ends, and end.
func (s Schedule) changes(end time.Duration) []time.Duration {
	times := []time.Duration{0, end}
	for _, f := range s.Faults {
		times = append(times, min(f.From, end), min(f.Until, end))
	}
	slices.Sort(times)
	return slices.Compact(times)
}

// settledAt returns when the deployment must have reacted to the faults at a time.
func (s Schedule) settledAt(at time.Duration) time.Duration {
	var bound time.Duration
	harmful := 0
	for _, f := range s.Faults {
		mayStillMatter := f.From <= at && at-s.Rejoin < f.Until
		if !mayStillMatter || f.isHarmless() {
			continue
		}
		harmful++
		if f.isActive(at) {
			bound = max(bound, f.bound())
		}
		if harmful > 1 || !f.isActive(at) {
			bound = max(bound, secondFaultBound)
		}
	}
	if harmful == 0 {
		return at
	}
	return at + bound + s.Slack
}

func (t timeline) exception(faults []Fault) Exception {
	for _, f := range faults {
		if f.mayPutOut(f.Region) && t.mayBeTakingOver(f.Region, f.From) {
			return MidTakeover
		}
	}
	return ""
}

// mayBeTakingOver reports whether a region may still be reacting to a change after which another region had a fault.
func (s Schedule) mayBeTakingOver(region string, at time.Duration) bool {
	hitsAnother := func(f Fault) bool {
		return slices.ContainsFunc(s.Regions, func(other string) bool { return other != region && f.mayPutOut(other) })
	}
	isRecent := func(change time.Duration) bool {
		return change < at && at < s.settledAt(change) && slices.ContainsFunc(s.active(change), hitsAnother)
	}
	return slices.ContainsFunc(s.Faults, func(f Fault) bool { return isRecent(f.From) || isRecent(f.Until) })
}

func (t timeline) begin(at time.Duration, faults []Fault) {
	for name, h := range t.regions {
		for _, f := range faults {
			if !f.mayPutOut(name) {
				continue
			}
			if !h.mayBeOut {
				h.mayBeOut = true
				h.outSince = at
			}
			h.hasLostDisks = h.hasLostDisks || f.Kind == LostDisks && f.Region == name
			h.calm = 0
		}
	}
}

// couldServe holds if a working region has or can obtain everything acknowledged, or if all regions work, because one of them has it.
func (t timeline) couldServe(at time.Duration, faults []Fault) bool {
	if slices.ContainsFunc(faults, Fault.excusesAll) {
		return false
	}
	working := slices.DeleteFunc(slices.Clone(t.Regions), func(region string) bool {
		return slices.ContainsFunc(faults, func(f Fault) bool { return f.disables(region) })
	})
	isWhole := func(region string) bool {
		h := t.regions[region]
		// The cover must outlast the time that a promotion may take.
		isWithinBudget := !h.mayBeOut || t.settledAt(at)-h.outSince < t.Budget
		return !h.hasLostDisks && isWithinBudget
	}
	return len(working) == len(t.Regions) || slices.ContainsFunc(working, isWhole)
}

// pass lets the regions rejoin that have had no fault for long enough, while nothing else was disturbed.
func (t timeline) pass(from, until time.Duration, faults []Fault) {
	isDisturbed := slices.ContainsFunc(faults, func(f Fault) bool { return !f.isHarmless() })
	for _, h := range t.regions {
		if isDisturbed {
			h.calm = 0
		} else if h.calm += until - from; h.calm >= t.Rejoin {
			*h = history{}
		}
	}
}
