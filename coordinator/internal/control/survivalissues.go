package control

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has the issues and the advice of a deployment with --survive region.

const survivalRunbook = "survive-region.md#when-it-needs-you"

// addSurvivalIssues must follow the issues of the regions.
func (status *Status) addSurvivalIssues(l *issueList) {
	s := status.Survival
	if s == nil {
		return
	}
	if failed := status.lastCurrentRegions(); len(failed) > 0 {
		l.addLastCurrent(failed)
	}
	if s.isUnattended() {
		s.withdrawManualSteps(l)
		status.addFailedOver(l)
	}
	if status.hasAutomaticOperation() {
		l.add(rankOperation, survivalRunbook, Action{Kind: ShowStatus}, "%s is in progress, and the coordinators drive it", Describe(status.Operation)).about(partOperation, "")
	}
	for _, problem := range s.Problems {
		l.add(rankOperation, survivalRunbook, Action{Kind: ShowStatus}, "an automatic step has failed, and is retried: %s", problem).about(partRecovery, "")
	}
	if !s.Survives {
		l.add(rankRedundancy, survivalRunbook, Action{Kind: ShowStatus}, "the deployment would not survive the loss of a region: %s", s.Why).about(partSurvival, "")
	}
}

// addFailedOver names the cause of a failover that no operator has seen.
func (status *Status) addFailedOver(l *issueList) {
	impact := health.Impact{Effect: "The other regions serve its accounts. It rejoins automatically once it runs.", Runbook: survivalRunbook}
	for _, r := range status.Regions {
		if r.Status == nil && len(r.Refused) == 0 && r.failedOver() {
			issue := l.addImpact(rankStopped, impact, Action{Kind: CheckRegion, Region: r.Region}, "region %s was failed over, and does not answer: %s", r.Region, r.whySilent())
			issue.about(health.Region, r.Region)
			issue.justFailedOver = status.hasJustLeft(r.Region)
		}
	}
}

// hasJustLeft uses a survivor's clock, because one of those has dated the failover.
func (status *Status) hasJustLeft(region string) bool {
	left := status.Survival.roster.Regions[region].LeftMillis
	return left > 0 && slices.ContainsFunc(status.Regions, func(r Region) bool { return r.Status != nil && millis(r.Status.NowMillis-left) < paths.Window })
}

// whyOut returns a clause with the reason for a region's automatic failover, or "".
func (s *Survival) whyOut(region string) string {
	if s == nil || s.roster.Regions[region].Why == "" {
		return ""
	}
	return "; the cause at the time: " + s.roster.Regions[region].Why
}

func (status *Status) hasAutomaticOperation() bool {
	run := status.Operation
	return status.Survival.isUnattended() && run != nil && run.Status == failover.Running && strings.HasPrefix(run.Plan.Why, unattendedReason)
}

// withdrawManualSteps replaces the advice to do by hand what the coordinators are doing.
func (s *Survival) withdrawManualSteps(l *issueList) {
	for rank := range l {
		for i := range l[rank] {
			issue := &l[rank][i]
			switch issue.Action.Kind {
			case RecoverRegion:
				if !issue.Critical { // Otherwise its stores are refused while it still has slots.
					issue.Effect = s.nextStepOf(issue.Action.Region)
				}
			case VerifyRegions:
				isLostRows := issue.Part.Kind == health.Journal && issue.Part.Name == "rows"
				if !isLostRows || !s.roster.IsOut(issue.Part.Region) {
					continue
				}
				issue.Effect = s.nextStepOf(issue.Part.Region)
			case WatchRegion, ListInDoubt:
				issue.Effect = "While another region is current, the coordinators fail over, recover and fail back automatically."
			default:
				continue
			}
			issue.Action = Action{Kind: ShowStatus}
			issue.Runbook = survivalRunbook
		}
	}
}

func (s *Survival) nextStepOf(region string) string {
	switch m := s.roster.Regions[region]; {
	case m.State != survival.Current:
		return "A current region recovers it automatically once its servers and links work. It is listed as out until then."
	case m.Failovers > 1:
		return fmt.Sprintf("It has been failed over %d times, so it must stay healthy for at least %.0f minutes before its slots return automatically.",
			m.Failovers, survival.FailbackWait(m, 0).Minutes())
	}
	return "Its slots return automatically once it has been healthy for --failback-after, and every region has recovered."
}

// lastCurrentRegions returns the current regions if none of them answers, and no other is ready to be promoted.
func (status *Status) lastCurrentRegions() (failed []string) {
	isMidFailover := slices.ContainsFunc(status.Regions, func(r Region) bool { return r.Slots[slot.Taken] > 0 })
	for _, r := range status.Regions {
		m := status.Survival.roster.Regions[r.Region]
		isCurrent := m.State == survival.Current
		lacksServer := slices.ContainsFunc(r.Components, func(c health.Component) bool {
			return !c.Up && c.Kind != health.Coordinator && c.Kind != health.Kafka
		})
		mayBePromoted := m.Covered && !lacksServer && !isMidFailover
		if isRunning := r.Status != nil || r.Rejects; isRunning && (isCurrent || mayBePromoted) {
			return nil
		}
		if isCurrent {
			failed = append(failed, r.Region)
		}
	}
	return failed
}

// addLastCurrent puts the one outage first that only a person can end.
func (l *issueList) addLastCurrent(failed []string) {
	impact := health.Impact{Runbook: survivalRunbook, Critical: true,
		Effect: "While it is down, every payment gets 503. No other region can take over safely."}
	l.addImpact(rankDecision, impact, Action{Kind: CheckRegion, Region: failed[0]}, "no current region answers; bring %s back", strings.Join(failed, " or "))
}
