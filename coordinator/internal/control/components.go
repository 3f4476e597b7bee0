package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// StatusWithoutArbiter returns what the coordinators know, after reading the arbiter has failed with cause.
// It returns cause if that is not an outage, or if no coordinator answers.
func (s Monitor) StatusWithoutArbiter(ctx context.Context, cause error) (*Status, error) {
	if !services.Unavailable(cause) {
		return nil, cause
	}
	names := s.File.Names()
	out := &Status{Regions: make([]Region, len(names))}
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() {
			r := s.region(ctx, name)
			if r.Status != nil {
				maps.Copy(r.Slots, r.Status.Slots)
				r.Forced = r.Status.Unsettled
			}
			out.Regions[i] = r
		})
	}
	all.Wait()
	if !slices.ContainsFunc(out.Regions, func(r Region) bool { return r.Status != nil }) {
		return nil, cause
	}
	s.addComponents(ctx, out, fmt.Errorf("no majority answers from here: %w", cause))
	out.addSurvivalWithoutArbiter()
	out.Issues = issues(out.Regions, "", DriftStatus{}, out.addIssues)
	out.addClients()
	return out, nil
}

// addComponents asks each reachable region for its probes. An arbiter member is up if any region reaches it.
func (s Monitor) addComponents(ctx context.Context, out *Status, arbiterErr error) {
	probed := make([][]health.Component, len(out.Regions))
	var all sync.WaitGroup
	for i := range out.Regions {
		r := &out.Regions[i]
		if r.Error != "" && arbiterErr == nil {
			all.Go(func() { r.distress = s.distress(ctx, r.Region) })
		}
		if r.Status == nil {
			for k := range r.Components {
				r.Components[k].Impact = health.Impacts[health.Region]
			}
			if arbiterErr == nil {
				all.Go(func() { r.remnants = s.remnants(ctx, r.Region) })
			}
			continue
		}
		r.Components = append(r.Components, health.Dependencies(r.Region, r.Status.Unhealthy())...)
		all.Go(func() {
			err := s.Regions.Call(ctx, r.Region, http.MethodGet, health.Path, &probed[i])
			if err != nil && !adminclient.HasStatus(err, http.StatusNotFound) { // Older releases lack the route.
				unknown := health.Observed(health.Participant, r.Region, "monitoring", err)
				unknown.Effect = "The state of this region's participants is unknown."
				unknown.Critical = false
				probed[i] = []health.Component{unknown}
			}
		})
	}
	all.Wait()
	members := map[string]health.Component{}
	for i, components := range probed {
		for _, c := range components {
			if c.Kind != health.ArbiterMember {
				out.Regions[i].Components = append(out.Regions[i].Components, c)
			} else if !members[c.Name].Up {
				members[c.Name] = c
			}
		}
	}
	out.Arbiter = []health.Component{health.Observed(health.Arbiter, "", "", arbiterErr)}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		out.Arbiter = append(out.Arbiter, members[name])
	}
}

// addIssues adds the issues of the arbiter, the participants, stuck transactions and unfinished failovers.
func (status *Status) addIssues(l *issueList) {
	if !status.Arbiter[0].Up {
		status.addArbiterOutage(l)
	} else {
		l.addMembers(status.Arbiter[1:])
	}
	for _, r := range status.Regions {
		if r.Status != nil {
			l.addStuck(&r)
		}
		for _, c := range r.busiestFirst() {
			switch needsDecision := c.Store == string(storecheck.NewServer) || c.Confined != ""; {
			case needsDecision:
				l.addFailing(rankDecision, c, participantAction(c))
			case c.Kind == health.Participant:
				l.addFailing(rankAccounts, r.withScope(c), participantAction(c))
			}
		}
		if r.Status != nil && r.Away+r.Lost > 0 {
			l.addReturned(&r, status.Survival.whyOut(r.Region))
		}
		for _, risk := range r.AtRisk {
			l.addAtRisk(r.Region, risk)
		}
	}
}

// busiestFirst lets the participant that clients use most lead those that fail with it.
func (r *Region) busiestFirst() []health.Component {
	load := map[string]int{}
	if r.Status != nil {
		for _, path := range r.Status.Paths {
			load[path.Participant] += path.Succeeded + path.Failed
		}
	}
	return slices.SortedStableFunc(slices.Values(r.Components), func(a, b health.Component) int { return load[b.Name] - load[a.Name] })
}

// addMembers is for an arbiter that answers reads. It may still refuse writes, as under an alarm.
func (l *issueList) addMembers(members []health.Component) {
	action := Action{Kind: CheckArbiter, Note: "repair the member, and start it on its own data directory"}
	failing := slices.DeleteFunc(slices.Clone(members), func(c health.Component) bool { return c.Up })
	if 2*len(failing) > len(members) {
		runbook := health.Impacts[health.Arbiter].Runbook
		if strings.Contains(failing[0].Cause, "NOSPACE") {
			runbook = "runbooks/arbiter-full.md"
		}
		issue := l.add(rankLink, runbook, verifyAfterRepair, "the arbiter answers reads, but most of its members are failing: %s", text.ShortenCause(failing[0].Cause, 300))
		issue.about(health.Arbiter, "")
		issue.slowsPayments = true
	}
	for _, member := range failing {
		l.addFailing(rankRedundancy, member, action)
	}
}

// addArbiterOutage states the outage's real effect.
func (status *Status) addArbiterOutage(l *issueList) {
	majority, action := status.Arbiter[0], Action{Kind: CheckArbiter}
	var causes []string
	for _, member := range status.Arbiter[1:] {
		if !member.Up {
			causes = append(causes, member.Name+": "+strings.Trim(lastClause(member.Cause), ` "`))
		}
	}
	if len(causes) > 0 {
		majority.Cause = "no majority answers from here: " + strings.Join(causes, "; ")
	}
	for _, r := range status.Regions {
		if r.Status == nil {
			continue
		}
		majority.FailingMillis = max(majority.FailingMillis, r.Status.ArbiterMillis)
		if r.Status.Lagging != "" && !status.wantsSurvival() {
			majority.Effect = "Every new payment in " + r.Region + " gets 503, because it exceeds --max-unreplicated-age and cannot decide globally."
			majority.Runbook = liftRunbook
			action = Action{Kind: LiftBound, Region: r.Region, Note: "unless you can restart the arbiter now; a failover could then lose more"}
		}
	}
	l.addFailing(rankStopped, majority, action)
}

// addReturned reports a region that runs again after a failover. Only the operator knows whether its original disks still exist.
func (l *issueList) addReturned(r *Region, whyOut string) {
	rank, action := rankRecovery, Action{Kind: RecoverRegion, Region: r.Region}
	impact := health.Impact{Runbook: "runbooks/region-returned.md"}
	if r.Lost > 0 { // Recovery ends the at-risk policy, so it comes first.
		rank, action.Note = rankOperation, disksLostNote(r.Region)
		if r.Status.StoreEmpty {
			impact.Effect = "It lacks its transaction records for those slots, as after a restore from a backup or a start on empty disks. " +
				"Lockstep cannot tell whether its original disks still exist. If they do, start it on them. " +
				"Otherwise recover it with --disks-lost, which permanently gives up its unreplicated transactions."
			impact.Runbook += "#when-to-use---disks-lost"
		}
	}
	l.addImpact(rank, impact, action, "region %s has returned, and %d of its slots are still failed over%s", r.Region, cmp.Or(r.Away, r.Lost), whyOut).about(partRecovery, r.Region)
}

func disksLostNote(region string) string {
	return "add --disks-lost --confirm-region " + region + " only if it runs on restored or empty stores and its original disks are gone"
}

// memberWarnings returns a warning for each arbiter member that this process cannot use.
func (s Monitor) memberWarnings(ctx context.Context) (checks []Check) {
	members := s.Arbiter.CheckMembers(ctx)
	for _, name := range slices.Sorted(maps.Keys(members)) {
		if c := health.Observed(health.ArbiterMember, "", name, members[name]); !c.Up {
			checks = append(checks, Check{Name: c.String(), OK: true, Warning: true, Text: c.Cause + ". " + c.Effect})
		}
	}
	return checks
}

// addFailovers completes the regions with their at-risk policies and the slots that have not failed back.
func (s Monitor) addFailovers(ctx context.Context, regions []Region, owners *slot.Map) error {
	if !slices.ContainsFunc(owners[:], slot.Owner.Forced) {
		return nil
	}
	readCtx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(readCtx)
	if err != nil {
		return err
	}
	for i := range regions {
		r := &regions[i]
		if r.AtRisk, err = s.accounts.atRisk(ctx, r.Region, owners, owners.AtRisk()[dep.Index(r.Region)]); err != nil {
			return err
		}
		away, err := s.slotsAway(ctx, r.Region)
		if err != nil {
			return err
		}
		for _, slots := range away {
			r.Away += len(slots)
		}
	}
	return nil
}

// participantsAnswer reports whether the region's participants were probed and are all up.
func (r *Region) participantsAnswer() bool {
	probed := slices.DeleteFunc(slices.Clone(r.Components), func(c health.Component) bool { return c.Kind != health.Participant })
	return len(probed) > 0 && !slices.ContainsFunc(probed, func(c health.Component) bool { return !c.Up })
}
