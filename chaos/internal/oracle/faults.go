// Package oracle says when a deployment under --survive region must serve, and judges the answers that its clients got.
//
// It reads only the injected faults. A product that wrongly gives up a region could otherwise excuse the outage that follows.
// All times count from the start of a run.
package oracle

import (
	"math"
	"slices"
	"time"
)

// Kind says what a fault does to a region's ability to serve.
type Kind string

const (
	// Down kills, freezes or isolates a region.
	Down Kind = "down"
	// Stopped is an orderly stop of a region's coordinators. A drain before it may be impossible.
	Stopped Kind = "stopped"
	// Broken harms a store of the region, a participant that requests use, or all of the region's links.
	Broken Kind = "broken"
	// Link harms the calls from one region to another.
	Link Kind = "link"
	// LostDisks is Down, and the region returns without its data.
	LostDisks Kind = "lost disks"
	// NoMajority stops the arbiter. It has no region.
	NoMajority Kind = "no majority"
	// Harmless must move no slot. Examples are a dead participant that no request uses, and the loss of one of several coordinators.
	Harmless Kind = "harmless"
	// Standing is Harmless, and lasts for the whole run. Examples are an outside service that fails, and a row that SQL rejects.
	// It has no region, and does not make a period count as one under a fault.
	Standing Kind = "standing"
	// Overload must move no slot, and excuses late answers. It has no region.
	Overload Kind = "overload"
	// Moved is an operator's failover or drain of a region that may still work.
	Moved Kind = "moved"
	// KeptOut is an operator's order that a region must not serve.
	KeptOut Kind = "kept out"
	// NoAutomation is an operator's order that no slot moves. It has no region.
	NoAutomation Kind = "no automation"
)

// Forever is the end of a permanent fault.
const Forever = time.Duration(math.MaxInt64)

// Fault is one injected fault or command. An intermittent one is a single Fault that lasts through all its cycles.
type Fault struct {
	Kind       Kind
	Region, To string
	From       time.Duration
	Until      time.Duration
	// Share is the part of the affected calls that are late or fail. 0 means all of them.
	Share float64
}

func (f Fault) isActive(at time.Duration) bool { return f.From <= at && at < f.Until }

func (f Fault) isHarmless() bool { return f.Kind == Harmless || f.Kind == Standing }

// disables reports whether the region cannot be expected to serve while the fault lasts.
func (f Fault) disables(region string) bool {
	return f.Region == region && slices.Contains([]Kind{Down, Stopped, Broken, LostDisks, KeptOut}, f.Kind)
}

// mayPutOut reports whether the region may stop replicating because of the fault. Either end of a link may.
func (f Fault) mayPutOut(region string) bool {
	isEnd := f.Region == region || f.To == region
	return f.disables(region) || f.Kind == Link && isEnd || f.Kind == Moved && f.Region == region
}

func (f Fault) excusesAll() bool {
	return f.Kind == NoMajority || f.Kind == Overload || f.Kind == NoAutomation
}

// The times within which service must resume.
const (
	downBound    = 6 * time.Second
	brokenBound  = 12 * time.Second
	partialBound = 30 * time.Second
	// secondFaultBound applies when faults overlap, and when one ends.
	secondFaultBound = 20 * time.Second
	stoppedBound     = 30*time.Second + downBound
	// A fault that harms less than clearShare of the calls gets proportionally longer than partialBound.
	clearShare = 0.3
)

func (f Fault) bound() time.Duration {
	switch {
	case f.Share > 0:
		return time.Duration(float64(partialBound) * max(1, clearShare/f.Share))
	case f.Kind == Stopped:
		return stoppedBound
	case f.Kind == Broken, f.Kind == Link:
		return brokenBound
	case f.isHarmless():
		return 0
	}
	return downBound
}

// Schedule has everything that the oracle knows of a run.
type Schedule struct {
	Regions []string
	Faults  []Fault
	// Budget is the shortest outage after which the arbiter may no longer have what a region lacks.
	Budget time.Duration
	// Rejoin is how long an outdated region needs, without a fault, to become current.
	Rejoin time.Duration
	// Slack is added to every bound, so that a run on real processes judges what happens and not how fast.
	Slack time.Duration
}

// MostMoves returns how many times the slots may be taken from a region.
func (s Schedule) MostMoves() (moves int) {
	const perChange = 2
	for _, f := range s.Faults {
		switch {
		case f.isHarmless(), f.Kind == Overload:
		case f.Until == Forever:
			moves += perChange
		default:
			moves += 2 * perChange
		}
	}
	return moves
}

func (s Schedule) active(at time.Duration) []Fault {
	return slices.DeleteFunc(slices.Clone(s.Faults), func(f Fault) bool { return !f.isActive(at) })
}
