package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
)

// clockOffsetMax is the difference between two coordinators' clocks that counts as an issue.
const clockOffsetMax = 5 * time.Second

// addClocks compares each coordinator with the one whose clock is closest to this machine's. A wrong clock here alone is no issue.
func (l *issueList) addClocks(regions []Region) {
	var all []adminclient.Coordinator
	for _, r := range regions {
		all = append(all, r.Coordinators...)
	}
	if len(all) == 0 {
		return
	}
	reference := slices.MinFunc(all, func(a, b adminclient.Coordinator) int {
		return cmp.Compare(millis(a.OffsetMillis).Abs(), millis(b.OffsetMillis).Abs())
	})
	impact := health.Impact{Effect: "Timeouts, retention and verification use these clocks. Correct the wrong one.", Runbook: "runbooks/alerts.md#wrong-clock"}
	for _, r := range regions {
		for _, c := range r.Coordinators {
			offset, direction := millis(c.OffsetMillis-reference.OffsetMillis), "ahead of"
			if offset < 0 {
				direction = "behind"
			}
			if uncertainty := millis(c.RTTMillis+reference.RTTMillis) / 2; offset.Abs()-uncertainty > clockOffsetMax {
				l.addImpact(rankLink, impact, Action{Kind: ShowStatus, Note: "after you have corrected the clock"}, "the clock of coordinator %s is %v %s that of %s",
					c.Member, offset.Abs().Round(time.Second), direction, reference.Member).about(partClock, r.Region)
			}
		}
	}
}
