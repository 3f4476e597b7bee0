package survival

import "time"

// This file recognizes an overload of the whole deployment.
//
// Demand does not show it for long. Clients wait for their answers and services refuse what they cannot start, so fewer calls begin
// than before. What lasts is that all regions are late alike, and that each of them is the later one for some seconds by chance.

// calmRate is how fast timely service makes an observer forget a congestion, which therefore ends within ten calm seconds.
const calmRate = 0.5

// congestion is what one observer remembers of an overload.
type congestion struct {
	// shared is the traffic that all regions have lost alike, in time during which everything failed.
	shared time.Duration
	// exhaustedFor is how much longer it counts that the observer's own region was late on a saturated machine.
	exhaustedFor time.Duration
}

// excusesLateness reports whether a failover would only move the traffic to a region that is as congested.
func (c *congestion) excusesLateness() bool { return c.shared >= MoveCost || c.exhaustedFor > 0 }

// observe adds a reading. The shared loss falls only while the observer could take more traffic.
func (c *congestion) observe(r Reading, regions []Health, t traffic, elapsed time.Duration) {
	isLate := t.lateness(r.Self) >= leastLoss
	c.exhaustedFor = max(0, c.exhaustedFor-elapsed)
	if isLate && r.IsSaturated {
		c.exhaustedFor = strainEcho
	}
	hasCapacity := !isLate && !r.IsSaturated
	switch loss := t.sharedLoss(regions, r.Roster); {
	case loss > 0:
		c.shared = accrue(c.shared, loss, elapsed)
	case hasCapacity:
		c.shared = max(0, c.shared-time.Duration(calmRate*float64(elapsed)))
	}
}

// sharedLoss returns the share of traffic that every reporting region loses. It is 0 if one of them is clearly worse, or is out.
func (t traffic) sharedLoss(regions []Health, roster Roster) float64 {
	least, most, reporting := 1.0, 0.0, 0
	for _, h := range regions {
		if len(h.Reports) == 0 {
			continue
		}
		if roster.IsOut(h.Name) {
			return 0
		}
		loss := t.lateness(h.Name)
		least, most = min(least, loss), max(most, loss)
		reporting++
	}
	if isAlike := reporting > 1 && least >= leastLoss && most < peerFactor*least; isAlike {
		return least
	}
	return 0
}

// lateness returns the share of a region's calls to its own participants that are late.
// Failed calls and a participant that completes nothing show a fault, which is no congestion even if every region has it.
func (t traffic) lateness(region string) (loss float64) {
	for _, r := range t.routes(region, region) {
		if t.completing[instance{region, r.participant}] {
			calls := t.calls[r]
			calls.Timely, calls.Failed = calls.Timely+calls.Failed, 0
			loss += t.weight(r.participant) * badShare(calls, false)
		}
	}
	return min(loss, 1)
}
