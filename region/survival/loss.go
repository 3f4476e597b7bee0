package survival

import (
	"cmp"
	"slices"
	"time"
)

// This file estimates from one reading which share of the traffic each region and each link loses.

const (
	// A loss below leastLoss of a part's calls is noise.
	leastLoss = 0.1
	// A part is to blame only if its share of bad calls is peerFactor times that of its peer. A fault that both have cancels out.
	peerFactor = 2
	// A region is overloaded if its demand is overloadFactor times the highest that any region has served in time, and above leastOverload.
	overloadFactor = 1.5
	leastOverload  = 20 * int(Window/time.Second)
	// Lost traffic is forgotten at forgetRate, so a good probe cannot clear the record of an intermittent fault.
	forgetRate = 0.1
	// mostAccrued bounds how long it takes to forget.
	mostAccrued = 2 * MoveCost
)

// accrue adds a share of lost traffic to a record, or forgets a little of it.
func accrue(record time.Duration, loss float64, elapsed time.Duration) time.Duration {
	if loss <= 0 {
		loss = -forgetRate
	}
	return min(max(0, record+time.Duration(loss*float64(elapsed))), mostAccrued)
}

// route leads from one region's coordinators to a participant in another region, or in the same.
type route struct{ from, to, participant string }

// instance is a participant in one region.
type instance struct{ region, participant string }

// traffic sums the reports of one reading.
type traffic struct {
	calls map[route]Calls
	// usage counts the recent calls by participant, and busiest is its highest count.
	usage   map[string]int
	busiest int
	// overloaded has the weight of late calls in each region whose lateness a move would only carry to another.
	overloaded map[string]float64
	// completing has the participants that complete real calls, however late.
	completing map[instance]bool
	// spared has the participants that do not count against their own region.
	spared map[instance]bool
	// servesWell has the regions whose participants receive real calls, and answer them in time.
	servesWell map[string]bool
	peak       int
}

func measure(regions []Health, peak int, isCongested bool) traffic {
	t := traffic{
		calls: map[route]Calls{}, usage: map[string]int{}, peak: peak,
		overloaded: map[string]float64{}, completing: map[instance]bool{}, servesWell: map[string]bool{}, spared: map[instance]bool{},
	}
	received := map[string]Calls{}
	for _, h := range regions {
		for _, r := range h.Reports {
			t.peak = max(t.peak, r.Peak)
			for name, n := range r.Usage {
				t.usage[name] += n
				t.busiest = max(t.busiest, t.usage[name])
			}
			for _, p := range r.parts() {
				if p.Cause == Down || p.Cause == Outdated { // Its calls may have got errors, which are not counted.
					p.Timely, p.Failed = 0, p.Failed+p.Timely+1
				}
				if p.Kind == Participant {
					addTo(t.calls, route{h.Name, p.Region, p.Name}, p.Calls)
					addTo(received, p.Region, p.Calls)
					if p.Spared {
						t.spared[instance{p.Region, p.Name}] = true
					}
					if p.Served > 0 {
						t.completing[instance{p.Region, p.Name}] = true
					}
				}
			}
		}
	}
	for region, c := range received {
		if badShare(c, false) == 0 {
			t.servesWell[region] = c.Served > 0
			t.peak = max(t.peak, min(c.Demand, c.Served))
		}
	}
	for region, c := range received {
		isAbovePeak := c.Demand > leastOverload && float64(c.Demand) > overloadFactor*float64(t.peak)
		switch {
		case c.Served == 0:
		case isAbovePeak:
			t.overloaded[region] = 0
		case isCongested:
			t.overloaded[region] = strainedWeight
		}
	}
	return t
}

func (t traffic) isOverloaded(region string) bool {
	_, isOverloaded := t.overloaded[region]
	return isOverloaded
}

// lateWeight returns the weight of the late calls to one part of a region. No overload explains a part that hangs.
func (t traffic) lateWeight(region string, isHung bool) float64 {
	if isHung || !t.isOverloaded(region) {
		return 1
	}
	return t.overloaded[region]
}

func addTo[K comparable](sums map[K]Calls, key K, c Calls) {
	sum := sums[key]
	sum.Add(c)
	sums[key] = sum
}

// badShare returns 0 for a share below leastLoss, and for one bad call among good ones.
func badShare(c Calls, excusesLateness bool) float64 {
	bad, share := c.Failed, 0.0
	if !excusesLateness {
		bad += c.Late
		share = float64(c.StalledMillis) / float64(Window.Milliseconds())
	}
	if bad > 1 || c.Timely == 0 {
		share = max(share, float64(bad)/float64(max(1, c.Timely+c.Late+c.Failed)))
	}
	if share < leastLoss {
		return 0
	}
	return min(share, 1)
}

// excess returns the part of a share of bad calls for which a peer's share does not account.
func excess(share, peers float64) float64 {
	if share < peerFactor*peers {
		return 0
	}
	return share - peers
}

// weight is 1 for the busiest participant, and 0 for an unused one. Without any traffic, or without a name, every participant counts.
func (t traffic) weight(participant string) float64 {
	if t.busiest == 0 || participant == "" {
		return 1
	}
	return float64(t.usage[participant]) / float64(t.busiest)
}

// storeLoss is that of the region's best coordinator, because it takes the slots of one that has lost its stores.
// excusesLateness does not apply to a store whose probes time out.
func (t traffic) storeLoss(h *Health, excusesLateness bool) float64 {
	best := 1.0
	for _, r := range h.Reports {
		worst := 0.0
		for _, p := range r.parts() {
			switch {
			case p.Kind != Store:
			case p.Cause == Down, p.Cause == Outdated, p.Cause == Unattended && !h.hasRecentStop:
				worst = 1
			default:
				worst = max(worst, badShare(p.Calls, excusesLateness && p.Cause != TimedOut))
			}
		}
		best = min(best, worst)
	}
	return best
}

// routes returns the routes between two regions in a fixed order, so that sums do not depend on a map's.
func (t traffic) routes(from, to string) (found []route) {
	for r := range t.calls {
		if r.from == from && r.to == to {
			found = append(found, r)
		}
	}
	slices.SortFunc(found, func(a, b route) int { return cmp.Compare(a.participant, b.participant) })
	return found
}

// ownLoss returns the share of its traffic that a region loses in parts that work better in a peer. mostWeight limits that of late calls to participants.
// A spared participant is no reason to put its region out, but it is one against moving slots there.
func (t traffic) ownLoss(h, peer *Health, mostWeight float64, countsSpared bool) float64 {
	peersStores := t.storeLoss(peer, false)
	loss := max(excess(t.storeLoss(h, true), peersStores), t.lateWeight(h.Name, false)*excess(t.storeLoss(h, false), peersStores))
	for _, r := range t.routes(h.Name, h.Name) {
		if !countsSpared && t.spared[instance{h.Name, r.participant}] {
			continue
		}
		peers := t.calls[route{peer.Name, peer.Name, r.participant}]
		failed := excess(badShare(t.calls[r], true), badShare(peers, true)) // A slow peer is still better than a dead part.
		late := excess(badShare(t.calls[r], false), badShare(peers, false))
		lateWeight := min(mostWeight, t.lateWeight(h.Name, !t.completing[instance{h.Name, r.participant}]))
		loss += t.weight(r.participant) * max(failed, lateWeight*late)
	}
	return loss
}

// isStrained reports whether an overload makes many of a region's calls late.
func (t traffic) isStrained(region string) bool {
	isLate := func(r route) bool { return badShare(t.calls[r], false) > 0 }
	return t.isOverloaded(region) && slices.ContainsFunc(t.routes(region, region), isLate)
}

// hasBadCall reports whether any call to a participant in use was late or has failed in a region, and none in a peer.
func (t traffic) hasBadCall(h, peer *Health) bool {
	return slices.ContainsFunc(t.routes(h.Name, h.Name), func(r route) bool {
		own, peers := t.calls[r], t.calls[route{peer.Name, peer.Name, r.participant}]
		return t.weight(r.participant) > 0 && !t.spared[instance{h.Name, r.participant}] && own.Late+own.Failed > 0 && peers.Late+peers.Failed == 0
	})
}

// disadvantage returns the share of a region's traffic that another would save. It is negative if the other is worse.
// A region without reports has none, because its silence is judged apart.
func (t traffic) disadvantage(h, other *Health, mostWeight float64) float64 {
	if len(h.Reports) == 0 || len(other.Reports) == 0 {
		return 0
	}
	return min(1, t.ownLoss(h, other, mostWeight, false)-t.ownLoss(other, h, 1, true))
}

// linkLoss returns the share of the traffic between two regions that is lost on the way, in the worse direction.
func (t traffic) linkLoss(a, b *Health) float64 {
	return min(1, max(t.lossOnTheWay(a, b), t.lossOnTheWay(b, a)))
}

// lossOnTheWay compares the calls from one region to another's participants with that region's own calls.
func (t traffic) lossOnTheWay(from, to *Health) (loss float64) {
	if from.isCutOffFrom(*to) && !to.hasRecentStop { // The probes that a restart has failed are reported for some seconds after it.
		return 1
	}
	// A region whose probes fail explains the failed calls to it, although an older release counts no calls of its own.
	if len(to.Reports) == 0 || to.isStopping() || to.Failing > 0 && len(to.Reports[0].Parts) == 0 {
		return 0
	}
	isExcused := t.isOverloaded(from.Name) || t.isOverloaded(to.Name)
	for _, r := range t.routes(from.Name, to.Name) {
		remote, local := t.calls[r], t.calls[route{to.Name, to.Name, r.participant}]
		if remote.Late+remote.Failed > 1 { // No probe shares this route, so a single call would be all of it.
			loss += t.weight(r.participant) * excess(badShare(remote, isExcused), badShare(local, false))
		}
	}
	return loss
}
