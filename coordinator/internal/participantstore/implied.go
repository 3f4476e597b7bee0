package participantstore

import (
	"maps"
	"time"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file keeps positions short. Every start of a participant's process adds lanes, and a claim has a size limit.
//
// A lane leaves a position only for a later commit that implies it. That order has no cycle, so the position keeps implying every
// lane that it has had. Two rules follow:
//  1. A lane that has left need not be learned again. Otherwise the witnesses would hand it back to each other for ever.
//  2. A witness that is offered such a lane says so in its reports. One that never calls the database drops its lanes that way.

// redundantKept is how long a report names a lane after another witness has last offered it.
const redundantKept = 5 * consultEvery

// redundantLanes returns the lanes that the position implies, and that other witnesses have recently reported.
func (d *database) redundantLanes() map[string]int64 {
	maps.DeleteFunc(d.offered, func(_ string, at time.Time) bool { return time.Since(at) > redundantKept })
	lanes := make(map[string]int64, len(d.offered))
	for lane := range d.offered {
		lanes[lane] = d.implied[lane]
	}
	return lanes
}

// learnFrom takes another witness's report, and reports whether the position has changed.
func (d *database) learnFrom(report Knowledge) bool {
	changed := d.replace(storecheck.Position{Generation: report.Generation, Lanes: report.Implies}, report.Position)
	for lane, count := range report.Lanes {
		if report.Generation == d.position.Generation && count <= d.implied[lane] {
			d.offered[lane] = time.Now()
		}
	}
	return changed
}

// replace is Position.Replace, and reports whether the position has changed.
func (d *database) replace(checked, next storecheck.Position) bool {
	before := d.position
	if next.Generation == before.Generation {
		next.Lanes = maps.Clone(next.Lanes)
		maps.DeleteFunc(next.Lanes, func(lane string, count int64) bool { return count <= d.implied[lane] })
	}
	d.position = before.Replace(checked, next)
	if d.implied == nil || d.position.Generation != before.Generation {
		d.implied = map[string]int64{}
		d.offered = map[string]time.Time{}
	}
	for lane, count := range before.Lanes {
		if _, kept := d.position.Lanes[lane]; !kept && d.position.Generation == before.Generation {
			d.implied[lane] = max(d.implied[lane], count)
		}
	}
	return !d.position.Equal(before)
}
