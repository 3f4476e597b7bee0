package control

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// Issue is a condition that needs an operator.
type Issue struct {
	Summary string `json:"summary"`
	// Effect says what happens to payments, unless Summary does.
	Effect string `json:"effect,omitempty"`
	// Runbook is a page of the manual, such as runbooks/link-down.md.
	Runbook string `json:"runbook"`
	Action  Action `json:"action"`
	// Critical means that payments or replication have stopped for some accounts, for longer than a restart takes.
	Critical bool `json:"critical"`
	Part     Part `json:"part,omitzero"`
	// CausedBy names the part of the issue that explains this one. It is empty for a cause, which its consequences follow.
	CausedBy string `json:"caused_by,omitempty"`
	// FailingMillis is for how long it has lasted, or 0 if that is unknown.
	FailingMillis int64 `json:"failing_ms,omitempty"`
	// Clients says how many requests are affected. Only the first issue has it.
	Clients string `json:"clients,omitempty"`
	// Reason is the type of a server's failure.
	Reason health.Reason `json:"reason,omitempty"`
	// Shared means that other servers of its region fail with this one, so that the fault is probably in none of them.
	Shared bool `json:"shared,omitempty"`
	// Planned means that it is an operator's intention, and no fault.
	Planned bool `json:"planned,omitempty"`

	// needsOnlyRepair marks a region's server that needs no command of Lockstep. failsOnlySome means that some coordinators can use it.
	needsOnlyRepair, failsOnlySome bool
	// isUnused marks a participant that no recent request has needed.
	isUnused bool
	// hasLostData marks a database that is older than it was.
	hasLostData    bool
	isLostMajority bool
	// These describe a planned issue. isEmptied means that its region has no slots.
	isEmptied, endsProtection bool
	// hasEnded means that the issue only counts recent failures.
	hasEnded bool
	// slowsPayments marks a warning that can explain failing requests. justFailedOver does so only for recent failures.
	slowsPayments, justFailedOver bool
}

const liftRunbook = "runbooks/arbiter-lost.md#lift-the-bound"

// lagMax is the replication lag that counts as an issue.
const lagMax = 30 * time.Second

// Unrelated issues of equal severity are listed in the order of these ranks.
const (
	rankDecision = iota
	rankStopped
	rankOperation
	rankAccounts
	rankLink
	rankPaths
	rankReplicas
	rankRecovery
	rankStuck
	rankRedundancy
	rankDrift
	rankPlanned
	rankCount
)

type issueList [rankCount][]Issue

func (l *issueList) add(rank int, runbook string, action Action, format string, args ...any) *Issue {
	return l.addImpact(rank, health.Impact{Runbook: runbook, Critical: rank == rankStopped || rank == rankAccounts}, action, format, args...)
}

// addImpact returns the new issue, which may be changed until the next one is added.
func (l *issueList) addImpact(rank int, impact health.Impact, action Action, format string, args ...any) *Issue {
	summary := text.WithoutJSON(fmt.Sprintf(format, args...))
	l[rank] = append(l[rank], Issue{Summary: summary, Effect: impact.Effect, Runbook: impact.Runbook, Action: action, Critical: impact.Critical})
	return &l[rank][len(l[rank])-1]
}

func (i *Issue) about(kind health.Kind, region string) { i.Part = Part{Kind: kind, Region: region} }

func (i *Issue) between(kind health.Kind, from, to string) {
	i.Part = Part{Kind: kind, From: from, Region: to}
}

// addFailing is for a component that is down.
func (l *issueList) addFailing(rank int, c health.Component, action Action) *Issue {
	state := "failing"
	if c.Reason == health.Starting {
		state, c.Effect, c.Critical = "not in use yet", "", false
	}
	issue := l.addImpact(rank, c.Impact, action, "%s is %s: %s", c, state, text.ShortenCause(inWords(text.WithoutJSON(c.Cause)), 400))
	issue.Part = Part{Kind: c.Kind, Region: c.Region, Name: c.Name}
	issue.FailingMillis = c.FailingMillis
	issue.Reason = c.Reason
	return issue
}

// addServer is addFailing for one of a region's stores or participants.
func (l *issueList) addServer(rank int, r *Region, c health.Component, action Action) {
	switch isEmptied := r.Away+r.Lost > 0 && r.owned() == 0; {
	case r.Maintenance:
		c.Effect, c.Critical = "", false
	case r.canSpare(c.Kind) && r.survival != nil && len(r.survival.Regions) > 0: // Every region then has --survive region.
		c.Effect, c.Critical = "The other regions read its journal instead. That journal is not trimmed meanwhile.", false
	case isEmptied && c.Kind == health.Participant && c.Critical:
		c.Effect = "The other regions serve its replicated accounts. Its replicas fall behind, and requests that are still sent to it may fail."
	case isEmptied && c.Kind != health.Participant:
		c.Effect, c.Critical = "The region has no slots, so only its recovery waits.", false
	}
	if c.Reason == health.LostRows && r.survival.isUnattended() && r.survival.view.Roster.IsOut(r.Region) {
		c.Runbook = survivalRunbook
		c.Effect, action = r.survival.adviseRejoin(r.Region)
	}
	scope := r.onlyFailingFor(c)
	if scope != "" {
		c.Cause = fmt.Sprintf("only %s cannot use it, so check the settings and the network there: %s", scope, c.Cause)
	}
	issue := l.addFailing(rank, c, action)
	issue.failsOnlySome = scope != ""
	issue.isUnused = c.Kind == health.Participant && r.survival.isUnused(c.Name)
	issue.hasLostData = c.Reason == health.LostRows || c.Store == string(storecheck.Behind)
	needsCommand := c.Store != "" || c.Confined != "" || c.FenceAhead || issue.hasLostData
	issue.needsOnlyRepair = !needsCommand && c.Reason != health.Starting
}

// issues lists what needs an operator. operation describes the operation in progress, if any. more adds further issues.
func issues(regions []Region, operation string, drift DriftStatus, more ...func(*issueList)) []Issue {
	var list issueList
	lost := failedOverRegions(regions)
	for i := range regions {
		list.addRefusedStores(&regions[i])
		switch r := &regions[i]; {
		case r.Status != nil:
			list.addRegion(r, lost)
			list.addAccounts(r)
			list.addSlowJournal(r)
			list.addArbiterLink(r)
			list.addLinks(r, regions, lost)
			list.addConnections(r, regions)
		case len(r.Refused) > 0:
		case r.Maintenance && !r.failedOver():
			list.addSilent(r, regions, health.Impact{Runbook: survivalRunbook}, Action{Kind: CheckRegion, Region: r.Region}, "does not answer")
		case !r.failedOver(): // Otherwise the next steps are in the region that took its slots.
			list.addUnreachable(r, regions)
		}
	}
	slices.Reverse(list[rankStopped]) // A region's later conditions are the more specific ones.
	for _, add := range more {
		add(&list)
	}
	list.addRestoredArbiter(regions)
	list.addClocks(regions)
	list.addPaths(regions)
	if operation != "" {
		list.add(rankOperation, "runbooks/handover-stuck.md", Action{Kind: Resume}, "%s", operation).about(partOperation, "")
	}
	if drift.Open+drift.Quarantined > 0 {
		runbook := "runbooks/alerts.md#drift-found"
		if drift.Quarantined > 0 {
			runbook = "runbooks/drift-quarantined.md"
		}
		list.add(rankDrift, runbook, Action{Kind: PlanRepairs}, "unresolved drift findings: %d with an automatic repair, %d for manual review", drift.Open, drift.Quarantined)
	}
	if drift.Problem != "" && !drift.Paused {
		list.add(rankDrift, "drift.md", Action{Kind: ScanDrift}, "the last drift scan was incomplete: %s", drift.Problem).about(partVerification, "")
	}
	list.addUnverified(drift)
	list.addOverduePasses(drift.Passes)
	return arrange(slices.Concat(list[:]...))
}

func (l *issueList) addUnreachable(r *Region, regions []Region) {
	impact := health.Impacts[health.Region]
	impact.Effect = strings.TrimSpace(impact.Effect + " " + r.remnants)
	action := Action{Kind: CheckRegion, Region: r.Region}
	switch survivor := firstAnswering(regions); {
	case r.owned() == 0 || survivor == nil:
	case r.survival.isUnattended():
		impact, action = r.survival.adviseFailover()
		impact.Critical = true
	default:
		action = Action{Kind: WatchRegion, From: r.Region, To: survivor.Region}
	}
	l.addSilent(r, regions, impact, action, "does not answer")
}

// firstAnswering returns nil if no region answers.
func firstAnswering(regions []Region) *Region {
	if at := slices.IndexFunc(regions, func(r Region) bool { return r.Status != nil }); at >= 0 {
		return &regions[at]
	}
	return nil
}

// addSilent adds a region that does not answer, dated by its last heartbeat.
func (l *issueList) addSilent(r *Region, regions []Region, impact health.Impact, action Action, state string) *Issue {
	issue := l.addImpact(rankStopped, impact, action, "region %s %s: %s", r.Region, state, r.whySilent())
	issue.about(health.Region, r.Region)
	issue.Reason = r.silenceReason
	if survivor := firstAnswering(regions); survivor != nil && !r.Rejects {
		if origin := originOf(survivor.Status, r.Region); origin != nil && origin.HeardMillis >= 0 {
			issue.FailingMillis = max(1, origin.HeardMillis)
		}
	}
	return issue
}

const unrecoveredSlots = "%d slots that %s took in a failover have not recovered"

func (l *issueList) addRegion(r *Region, lost map[string]int) {
	if r.Error != "" {
		issue := l.addImpact(rankStopped, health.Impacts[health.Coordinator], Action{Kind: ShowDetails}, "some coordinators in %s do not answer (%s): %s", r.Region, r.State, r.whySilent())
		issue.about(health.Coordinator, r.Region)
		issue.Reason = r.silenceReason
	}
	if diverged := r.Status.Diverged; len(diverged) > 0 {
		l.add(rankStopped, "runbooks/divergence.md", Action{Kind: ListDivergence}, "%d transactions of %s must be posted: %s", len(diverged), r.Region, text.Shorten(diverged[0].Why, 200)).about(partDivergence, r.Region)
	} else if r.Forced > 0 && r.survival.isUnattended() {
		impact, action := r.survival.adviseFailover()
		l.addImpact(rankRecovery, impact, action, unrecoveredSlots, r.Forced, r.Region).about(partRecovery, r.Region)
	} else if r.Forced > 0 {
		l.add(rankRecovery, "runbooks/region-lost.md", Action{Kind: ListInDoubt, Region: r.Region}, unrecoveredSlots, r.Forced, r.Region).about(partRecovery, r.Region)
	}
	if broken := slices.Sorted(maps.Keys(r.Status.Unpublishable)); len(broken) > 0 {
		l.add(rankStopped, "runbooks/slot-stopped.md", Action{Kind: ScanDrift}, "slot %d of %s does not replicate: %s", broken[0], r.Region, text.Shorten(r.Status.Unpublishable[broken[0]], 200)).about(partStoppedSlot, r.Region)
	}
	for _, origin := range r.Status.Origins {
		switch stop := firstStop(&origin, lost[origin.Region] > 0); {
		case stop == nil:
		case stop.Missing: // It continues when its origin answers.
			l.add(rankStopped, "runbooks/slot-stopped.md", Action{Kind: CheckRegion, Region: origin.Region}, "slot %d of %s waits for missing events in %s: %s", stop.Slot, origin.Region, r.Region, text.ShortenCause(stop.Reason, 400)).between(partReplication, origin.Region, r.Region)
		default:
			l.add(rankStopped, "runbooks/slot-stopped.md", Action{Kind: Unstop, Region: r.Region, From: origin.Region, Slots: strconv.Itoa(stop.Slot)}, "replication of slot %d from %s to %s has stopped; repair the cause first: %s", stop.Slot, origin.Region, r.Region, text.Shorten(stop.Reason, 200)).between(partStoppedSlot, origin.Region, r.Region)
		}
	}
}

// firstStop returns the stopped slot that most needs an operator, or nil. Events of a failed region are expected to be missing.
func firstStop(origin *replica.OriginStatus, failedOver bool) *replica.SlotStop {
	if at := slices.IndexFunc(origin.Stopped, func(s replica.SlotStop) bool { return !s.Missing }); at >= 0 {
		return &origin.Stopped[at]
	}
	if len(origin.Stopped) == 0 || failedOver {
		return nil
	}
	return &origin.Stopped[0]
}

func (l *issueList) addAccounts(r *Region) {
	for _, c := range health.Dependencies(r.Region, r.Status.FailedComponents(r.Region)) {
		if !c.Up {
			l.addServer(rankAccounts, r, c, Action{Kind: VerifyRegions, Note: "after you have repaired that server"})
		}
	}
	if reason := r.Status.ApplyStuck; reason != "" {
		impact, action := health.Impact{Runbook: "runbooks/handover-stuck.md"}, Action{Kind: ListParticipants}
		if r.participantsAnswer() {
			impact.Effect = "The participants answer their probes. If this lasts for more than a minute, the account may have been altered."
			action.Kind = ScanDrift
		}
		l.addImpact(rankReplicas, impact, action, "replicas in %s wait for a participant: %s", r.Region, text.ShortenCause(reason, 500)).about(partReplicas, r.Region)
	}
	l.addWaitingRows(r)
	if r.Forced > 0 { // After a failover, accounts are adopted once their known effects are posted.
		return
	}
	if n := len(r.Blocked); n > 0 {
		l.add(rankAccounts, "runbooks/handover-stuck.md", Action{Kind: ScanDrift}, "%d accounts are blocked in %s", n, r.Region).about(partAccounts, r.Region)
	}
	if n := len(r.Status.Unadopted); n > 0 {
		accounts, participant := "accounts", text.Escape(r.Status.UnadoptedBy)
		if participant != "" {
			accounts += " of " + participant
		}
		issue := l.add(rankAccounts, "runbooks/handover-stuck.md", Action{Kind: ScanDrift}, "%d slots moved to %s without their %s, whose payments wait", n, r.Region, accounts)
		issue.Part = Part{Kind: partAccounts, Region: r.Region, Name: participant}
	}
}

func (l *issueList) addLinks(r *Region, regions []Region, lost map[string]int) {
	const runbook = "runbooks/link-down.md"
	verify := Action{Kind: VerifyRegions}
	if r.Status.Lagging != "" {
		impact := health.Impact{Effect: "New transactions there use global durability, or get 503 if they cannot.", Runbook: runbook}
		l.addImpact(rankLink, impact, verify, "%s", text.Shorten(r.Status.Lagging, 200)).about(partBound, r.Region)
	}
	if left := millis(r.Status.BoundLiftedMillis); left > 0 {
		l.add(rankRedundancy, liftRunbook, Action{Kind: ShowStatus}, "--max-unreplicated-age is lifted in %s for another %v, so a failover could lose more", r.Region, left.Round(time.Second))
	}
	if r.Status.ArbiterFull {
		l.add(rankLink, "runbooks/arbiter-full.md", verify, "the arbiter is %d%% full, so new transactions with global durability are refused", r.Status.ArbiterPercent).about(partArbiterLink, r.Region)
	}
	for _, origin := range r.Status.Origins {
		up := slices.ContainsFunc(regions, func(other Region) bool { return other.Region == origin.Region && other.Status != nil })
		switch {
		case !up || lost[origin.Region] > 0:
		case silent(origin.HeardMillis):
			l.add(rankLink, runbook, verify, "%s receives no heartbeats from %s (last one: %s), although both are up", r.Region, origin.Region, Age(origin.HeardMillis)).between(partLink, origin.Region, r.Region)
		case origin.KafkaError != "":
			l.add(rankLink, runbook, verify, "%s cannot read the Kafka of %s: %s", r.Region, origin.Region, text.ShortenCause(origin.KafkaError, 200)).between(partReplication, origin.Region, r.Region)
		case origin.LagMillis >= lagMax.Milliseconds() && r.Away+r.Lost > 0:
			l.add(rankLink, runbook, verify, "%s is %d ms behind %s after its outage; act only if that does not fall", r.Region, origin.LagMillis, origin.Region).between(partReplication, origin.Region, r.Region)
		case origin.LagMillis >= lagMax.Milliseconds():
			l.add(rankLink, runbook, verify, "%s is %d ms behind %s; check that both can reach the Kafka of %s", r.Region, origin.LagMillis, origin.Region, origin.Region).between(partReplication, origin.Region, r.Region)
		}
	}
}
