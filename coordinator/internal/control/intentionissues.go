package control

import (
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

// This file shows the operators' intentions as planned.

func (s *Survival) isDrained(region string) bool {
	if s == nil {
		return false
	}
	_, isOrdered := s.Drains[region]
	return isOrdered || slices.Contains(s.Leaving, region)
}

func (status *Status) addIntentions(l *issueList) {
	if status.Survival.AutomationOff {
		impact := health.Impact{Effect: "The loss of a region would not be survived without an operator. No region is recovered or failed back either.", Runbook: survivalRunbook}
		issue := l.addImpact(rankPlanned, impact, Action{Kind: AutomationOn}, "an operator has switched the automation off")
		issue.about(partAutomation, "")
		issue.Planned = true
		issue.endsProtection = true
	}
	for i := range status.Regions {
		if r := &status.Regions[i]; status.Survival.isDrained(r.Region) {
			l.addDrained(r)
		}
	}
}

func (l *issueList) addDrained(r *Region) {
	drain, isOrdered := r.survival.Drains[r.Region]
	state, action := "is drained", Action{Kind: ReturnRegion, Region: r.Region}
	if r.owned() > 0 {
		state = "is drained but still has slots"
	}
	impact := health.Impact{Effect: "While it runs, it takes over as a last resort if no other region can serve.", Runbook: survivalRunbook}
	switch {
	case !isOrdered:
		state += ", because its coordinators stop with --drain-on-stop"
		impact.Effect = "Its slots return automatically after their restart."
		action = Action{Kind: ShowStatus}
		if r.Status == nil {
			action = Action{Kind: CheckRegion, Region: r.Region}
		}
	case drain.KeepOut:
		impact.Effect = "It is kept out, so it is neither promoted nor recovered."
	}
	if drain.Who != "" {
		state += " (by " + text.Escape(drain.Who) + ")"
	}
	if drain.Why != "" {
		state += ": " + text.Escape(text.Shorten(drain.Why, 200))
	}
	issue := l.addImpact(rankPlanned, impact, action, "region %s %s", r.Region, state)
	issue.about(partMaintenance, r.Region)
	issue.Planned = true
	issue.isEmptied = r.Maintenance
	issue.endsProtection = drain.KeepOut || !isOrdered
}
