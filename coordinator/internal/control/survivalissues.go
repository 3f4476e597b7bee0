package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/failover"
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
	if s.isUnattended() {
		status.addNoCurrentRegion(l)
		status.addFailedOver(l)
	}
	status.addIntentions(l)
	if status.hasAutomaticOperation() {
		l.add(rankOperation, survivalRunbook, Action{Kind: ShowStatus}, "%s is in progress, and the coordinators drive it", Describe(status.Operation)).about(partOperation, "")
	}
	for _, problem := range s.Problems {
		l.add(rankOperation, survivalRunbook, Action{Kind: ShowStatus}, "an automatic step has failed, and is retried: %s", problem).about(partRecovery, "")
	}
	if !s.Survives && !s.Partly && !status.ArbiterUnread {
		action := Action{Kind: ShowStatus}
		if s.AutomationOff {
			action.Kind = AutomationOn
		}
		l.add(rankRedundancy, survivalRunbook, action, "the deployment would not survive the loss of a region: %s", s.Why).about(partSurvival, "")
	}
	l.addTopics(s.RegionalTopics)
}

// addFailedOver names the cause of a failover that no operator has seen.
func (status *Status) addFailedOver(l *issueList) {
	for _, r := range status.Regions {
		if r.Status != nil || len(r.Refused) > 0 || !r.failedOver() {
			continue
		}
		rejoin := "It rejoins automatically once it runs." + status.Survival.relapseOf(r.Region)
		if status.Survival.AutomationOff || status.Survival.Drains[r.Region].KeepOut {
			rejoin, _ = status.Survival.adviseRejoin(r.Region)
		}
		impact := health.Impact{Effect: "The other regions serve its accounts. " + rejoin, Runbook: survivalRunbook}
		issue := l.addSilent(&r, status.Regions, impact, Action{Kind: CheckRegion, Region: r.Region}, "was failed over, and does not answer")
		issue.justFailedOver = status.hasJustLeft(r.Region)
	}
}

// hasJustLeft uses a survivor's clock, because one of those has dated the failover.
func (status *Status) hasJustLeft(region string) bool {
	left := status.Survival.view.Roster.Regions[region].LeftMillis
	return left > 0 && slices.ContainsFunc(status.Regions, func(r Region) bool { return r.Status != nil && millis(r.Status.NowMillis-left) < paths.Window })
}

// whyOut returns a clause with the reason for a region's automatic failover, or "".
func (s *Survival) whyOut(region string) string {
	if s == nil || s.view.Roster.Regions[region].Why == "" {
		return ""
	}
	return "; the cause at the time: " + s.view.Roster.Regions[region].Why
}

func (status *Status) hasAutomaticOperation() bool {
	run := status.Operation
	return status.Survival.isUnattended() && run != nil && run.Status == failover.Running && isAutomatic(&run.Plan)
}

// isAutomatic decodes who has started a stored plan. The plan has no field for that, so every release starts the reason with a marker.
func isAutomatic(plan *failover.Plan) bool {
	marker, _, _ := strings.Cut(plan.Why, ": ")
	return marker == unattendedReason
}

// adviseFailover is for slots that await a failover or its recovery.
func (s *Survival) adviseFailover() (health.Impact, Action) {
	if s.AutomationOff {
		return health.Impact{Effect: "The automation is off, so no region is failed over or recovered.", Runbook: survivalRunbook}, Action{Kind: AutomationOn}
	}
	effect := "While another region is current, the coordinators fail over, recover and fail back automatically."
	return health.Impact{Effect: effect, Runbook: survivalRunbook}, Action{Kind: ShowStatus}
}

// adviseRejoin says what a region that was failed over waits for.
func (s *Survival) adviseRejoin(region string) (effect string, _ Action) {
	m := s.view.Roster.Regions[region]
	drain, isDrained := s.Drains[region]
	switch isCurrent := m.State == survival.Current; {
	case drain.KeepOut || isDrained && isCurrent:
		return "It is drained, so it gets no slots until you return it.", Action{Kind: ReturnRegion, Region: region}
	case s.AutomationOff:
		return "The automation is off, so it is neither recovered nor given its slots.", Action{Kind: AutomationOn}
	case !isCurrent:
		effect = "A current region recovers it automatically once its servers and links work. It is listed as out until then." + s.relapseOf(region)
	case m.Failovers > 1:
		effect = fmt.Sprintf("It has been failed over %d times, so it must stay healthy for at least %.0f minutes before its slots return automatically.",
			m.Failovers, survival.FailbackWait(m, 0).Minutes())
	default:
		effect = "Its slots return automatically once it has been healthy for --failback-after, and every region has recovered."
	}
	return effect, Action{Kind: ShowStatus}
}

// relapseOf returns a further sentence, or "".
func (s *Survival) relapseOf(region string) string {
	if m := s.view.Roster.Regions[region]; m.Relapses > 0 && m.State == survival.Out {
		return " It has relapsed, or failed while its probes passed, so it must stay healthy for longer before it rejoins."
	}
	return ""
}

// addRejoining reports a region that answers, and whose slots are failed over.
func (l *issueList) addRejoining(r *Region) {
	rank, state := rankRecovery, "was failed over"
	if r.Lost > 0 {
		rank = rankOperation
	}
	if r.survival.view.Roster.Regions[r.Region].State == survival.Current {
		state = "has rejoined"
	}
	effect, action := r.survival.adviseRejoin(r.Region)
	l.addImpact(rank, health.Impact{Effect: effect, Runbook: survivalRunbook}, action, "region %s %s, and other regions serve %d of its slots%s",
		r.Region, state, cmp.Or(r.Away, r.Lost), r.survival.whyOut(r.Region)).about(partRecovery, r.Region)
}

// addRefusedStores is addRefused, except for the coordinators that an automatic recovery gives new stores.
func (l *issueList) addRefusedStores(r *Region) {
	manual := *r
	manual.Refused = nil
	for _, c := range r.Refused {
		if isDuplicate := r.Status != nil && c.Clusters == 1; isDuplicate || r.owned() > 0 || !r.survival.isUnattended() {
			manual.Refused = append(manual.Refused, c)
			continue
		}
		effect, action := r.survival.adviseRejoin(r.Region)
		l.addImpact(rankStopped, health.Impact{Effect: effect, Runbook: survivalRunbook}, action, "the coordinator of %s at %s serves nothing, because %s",
			r.Region, text.Escape(c.Address), text.Escape(c.Cause)).about(health.Etcd, r.Region)
	}
	l.addRefused(&manual)
}
