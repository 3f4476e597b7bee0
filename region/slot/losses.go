package slot

import (
	"cmp"
	"math"
	"slices"
)

// This file keeps one recovery marker for each region that has lost a slot in a series of failovers.

// Loss is one failover of a slot.
type Loss struct {
	// Epoch is the failed region's. Risk is the policy that its failover chose.
	Epoch Epoch `json:"epoch"`
	Risk  Risk  `json:"risk"`
	// Recovered means that the region has handed this slot back. The policy lasts until it has handed back all of them.
	Recovered bool `json:"recovered,omitempty"`
}

// Losses lists a slot's failovers, oldest first. It is never changed in place.
type Losses []Loss

// Allowance is the most that a policy lets an account spend.
func (r Risk) Allowance() int64 {
	if r.Policy == Allow || r.Policy == "" {
		return math.MaxInt64
	}
	return r.Cap
}

// Failovers returns the failovers whose policy may still apply to the slot, oldest first. The caller may change the result.
func (o Owner) Failovers() Losses {
	switch {
	case o.Losses != nil:
		return slices.Clone(*o.Losses)
	case o.Lost != 0:
		return Losses{{Epoch: o.Lost, Risk: o.Risk}}
	case o.Forced():
		return Losses{{Epoch: o.Seal.Epoch, Risk: o.Risk, Recovered: true}}
	}
	return nil
}

// with stores a list, and derives Lost and Risk from it. A single failover is stored as older releases store it.
func (o Owner) with(losses Losses) Owner {
	o.Lost, o.Losses = 0, nil
	for _, loss := range losses {
		if !loss.Recovered {
			o.Lost = loss.Epoch
		}
	}
	o.Risk = slices.MinFunc(losses, func(a, b Loss) int { return cmp.Compare(a.Risk.Allowance(), b.Risk.Allowance()) }).Risk
	if len(losses) > 1 {
		o.Losses = &losses
	}
	return o
}

// MayLackCommits reports whether a failed region may have commits of the slot that its owner does not know.
// After a complete failover, Lost only says that the failed region must clean up.
func (o Owner) MayLackCommits() bool {
	return o.Lost != 0 && slices.ContainsFunc(o.Failovers(), func(loss Loss) bool { return !loss.Recovered && !loss.Risk.Complete })
}

// LostBy returns the epoch that a region has yet to hand back, or 0.
func (o Owner) LostBy(region int) Epoch {
	if o.Lost == 0 {
		return 0
	}
	for _, loss := range o.Failovers() {
		if !loss.Recovered && loss.Epoch.Region() == region {
			return loss.Epoch
		}
	}
	return 0
}

// Recovered is Settled for the failover of one region. The markers of other regions stay.
func (o Owner) Recovered(region int) (Owner, error) {
	if o.Status != Active {
		return o, notActive(o)
	}
	losses := o.Failovers()
	if len(losses) == 0 {
		return o, nil
	}
	for i := range losses {
		losses[i].Recovered = losses[i].Recovered || losses[i].Epoch.Region() == region
	}
	return o.with(losses), nil
}

// AtRiskFrom reports whether one of some regions has lost the slot in its latest series of failovers.
func (o Owner) AtRiskFrom(regions map[int]bool) bool {
	return len(regions) > 0 && slices.ContainsFunc(o.Failovers(), func(loss Loss) bool { return regions[loss.Epoch.Region()] })
}

// Unrecovered returns the regions, by index, that have slots to hand back.
func (m *Map) Unrecovered() map[int]bool {
	regions := map[int]bool{}
	for n := range m {
		if m[n].Lost == 0 {
			continue
		}
		for _, loss := range m[n].Failovers() {
			if !loss.Recovered {
				regions[loss.Epoch.Region()] = true
			}
		}
	}
	return regions
}

// WithRisk returns a slot's owner with another policy for one region's failover. The stricter policy of another region
// still applies, if that region is among the unrecovered ones.
func (o Owner) WithRisk(region int, risk Risk, unrecovered map[int]bool) Owner {
	losses := o.Failovers()
	if len(losses) == 0 {
		return o
	}
	for i := range losses {
		if failed := losses[i].Epoch.Region(); failed == region || !unrecovered[failed] {
			losses[i].Risk = risk
		}
	}
	return o.with(losses)
}

// TakeAmid is Take for a caller that knows which regions are unrecovered. It also keeps the policy of such a region if it has
// handed back this slot, because transactions in its other slots touch this slot's accounts.
func (o Owner) TakeAmid(to, op string, index int, risk Risk, unrecovered map[int]bool) (Owner, error) {
	if o.Region == to {
		return o, ownsAlready(to)
	}
	taken, losses := Owner{Region: to, Epoch: o.Epoch.Next(index), Status: Taken, Op: op, Strict: o.Strict && risk.Complete}, o.Failovers()
	latest := Loss{Epoch: o.Epoch, Risk: risk}
	if o.Status == Taken { // The previous target has begun nothing, so this replaces its failover.
		latest.Epoch, losses = o.Lost, losses[:max(0, len(losses)-1)]
		if o.Seal != nil && o.Seal.Epoch == o.Lost {
			taken.Seal = o.Seal
		}
	}
	// The target's own databases have what it never replicated, and only a region that does not own a slot can hand it back.
	losses = slices.DeleteFunc(losses, func(loss Loss) bool {
		return loss.Epoch.Region() == index || loss.Recovered && !unrecovered[loss.Epoch.Region()]
	})
	return taken.with(append(losses, latest)), nil
}
