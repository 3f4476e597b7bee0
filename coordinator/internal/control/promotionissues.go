package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file reports the outage in which no current region answers, and no other can be promoted.

// addNoCurrentRegion puts that outage first, because only a person can end it. It names the blocker that the operator can remove.
func (status *Status) addNoCurrentRegion(l *issueList) {
	view := status.Survival.view
	var failed []string
	var blocked *Issue
	for _, r := range status.Regions {
		isRunning, isCurrent := r.Status != nil || r.Rejects, view.Roster.Regions[r.Region].State == survival.Current
		switch blocker := survival.PromotionBlocker(view, r.Region); {
		case isRunning && (isCurrent || blocker == survival.Unblocked):
			return
		case isCurrent:
			failed = append(failed, r.Region)
		case isRunning && (blocked == nil || blocked.Action.Kind == ""):
			blocked = describeBlocker(&r, blocker)
		}
	}
	if len(failed) == 0 {
		return
	}
	bringBack := "bring " + strings.Join(failed, " or ") + " back"
	issue := Issue{Summary: "no current region answers; " + bringBack, Effect: "While it is down, every payment gets 503.",
		Runbook: survivalRunbook, Critical: true, Action: Action{Kind: CheckRegion, Region: failed[0]}}
	switch {
	case blocked == nil:
	case blocked.Action.Kind == "":
		issue.Effect += " Region " + blocked.Summary + "."
	default:
		issue.Summary = "no current region answers, and " + blocked.Summary
		issue.Effect = "Every payment gets 503 until you remove that obstacle, or " + bringBack + "."
		issue.Action = blocked.Action
	}
	l[rankDecision] = slices.Insert(l[rankDecision], 0, issue)
}

// describeBlocker sets only Summary and Action. It has no action if only the current region's return helps.
func describeBlocker(r *Region, blocker survival.Blocker) *Issue {
	var why string
	var action Action
	switch blocker {
	case survival.FailoverUnfinished:
		why = "a failover to another region is unfinished"
	case survival.IsLeaving:
		why = "its coordinators are stopping"
	case survival.KeptOut:
		why, action = "its drain keeps it out", Action{Kind: ReturnRegion, Region: r.Region}
	case survival.AutomationIsOff:
		why, action = "the automation is off", Action{Kind: AutomationOn}
	case survival.Unhealthy:
		why, action = r.describeUnhealthy()
	default:
		why = "it may lack commits that the arbiter no longer has"
	}
	return &Issue{Summary: fmt.Sprintf("%s cannot be promoted, because %s", r.Region, why), Action: action}
}

func (r *Region) describeUnhealthy() (why string, _ Action) {
	failing := slices.DeleteFunc(r.busiestFirst(), func(c health.Component) bool { return !isFailingServer(c) })
	if len(failing) == 0 {
		return "its coordinators have not reported to the arbiter that it is healthy", Action{Kind: ShowDetails}
	}
	c, action := failing[0], verifyAfterRepair
	if c.Kind == health.Participant {
		action = participantAction(c)
	}
	return fmt.Sprintf("its %s is failing: %s", c.Key(), text.ShortenCause(inWords(text.WithoutJSON(c.Cause)), 400)), action
}
