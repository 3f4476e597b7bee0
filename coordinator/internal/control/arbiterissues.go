package control

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports on the arbiter and its members.

func isArbiterOutage(err error) bool {
	return services.Unavailable(err) || health.ReasonOf(err) == health.CertificateExpired
}

// StatusWithoutArbiter returns what the coordinators know, after reading the arbiter has failed with cause.
// It returns cause if that is not an outage, or if no coordinator answers.
func (s Monitor) StatusWithoutArbiter(ctx context.Context, cause error) (*Status, error) {
	if !isArbiterOutage(cause) {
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
	if firstAnswering(out.Regions) == nil {
		return nil, cause
	}
	s.addComponents(ctx, out, cause)
	out.concludeWithoutArbiter()
	return out, nil
}

// concludeWithoutArbiter lets the coordinators' probes of the members decide whether a failed read means a lost majority.
func (status *Status) concludeWithoutArbiter() {
	arbiter, members := &status.Arbiter[0], status.Arbiter[1:]
	isHeard := slices.ContainsFunc(status.Regions, func(r Region) bool { return r.Status != nil && !silent(r.Status.ArbiterMillis) })
	status.ArbiterUnread = isHeard && 2*len(downOf(members)) < len(members)
	if status.ArbiterUnread {
		arbiter.Effect = "Most of its members answer the coordinators, so payments continue. This status lacks what only the arbiter knows, such as failovers."
		arbiter.Critical = false
	} else {
		arbiter.Cause = "no majority answers from here: " + arbiter.Cause
	}
	status.addSurvivalWithoutArbiter()
	status.conclude(&slot.Map{})
}

func downOf(components []health.Component) []health.Component {
	return slices.DeleteFunc(slices.Clone(components), func(c health.Component) bool { return c.Up })
}

func (status *Status) addArbiterIssues(l *issueList) {
	switch arbiter := status.Arbiter[0]; {
	case arbiter.Up:
		status.addMembers(l)
	case !status.ArbiterUnread:
		status.addArbiterOutage(l)
	case arbiter.Reason == health.CertificateExpired:
		arbiter.Effect = "Open connections still work, but no coordinator or member can make a new one."
		l.addImpact(rankDecision, arbiter.Impact, Action{Kind: CheckArbiter, Note: "renew the certificates of its members"},
			"a certificate of the arbiter has expired: %s", text.ShortenCause(arbiter.Cause, 400)).Reason = arbiter.Reason
		status.addMembers(l)
	default:
		status.addMembers(l)
		l.addImpact(rankRedundancy, arbiter.Impact, Action{Kind: ShowStatus}, "the arbiter could not be read from here: %s", text.ShortenCause(inWords(arbiter.Cause), 400))
	}
}

// addMembers is for an arbiter that answers reads. It may still refuse writes, as under an alarm.
func (status *Status) addMembers(l *issueList) {
	members := status.Arbiter[1:]
	failing := downOf(members)
	if 2*len(failing) > len(members) {
		runbook := health.Impacts[health.Arbiter].Runbook
		if failing[0].Reason == health.Full {
			runbook = "runbooks/arbiter-full.md"
		}
		issue := l.add(rankLink, runbook, verifyAfterRepair, "the arbiter answers reads, but most of its members are failing: %s", text.ShortenCause(failing[0].Cause, 300))
		issue.about(health.Arbiter, "")
		issue.slowsPayments = true
	}
	for _, member := range failing {
		for i := range status.Regions {
			_, longest := status.Regions[i].failuresOf(health.Target{Kind: health.ArbiterMember, Name: member.Name})
			member.FailingMillis = max(member.FailingMillis, longest.ForMillis)
		}
		l.addFailing(rankRedundancy, member, Action{Kind: CheckArbiter, Note: "repair the member, and start it on its own data directory"})
	}
}

// addArbiterOutage states the outage's real effect.
func (status *Status) addArbiterOutage(l *issueList) {
	majority, action := status.Arbiter[0], Action{Kind: CheckArbiter}
	var causes []string
	for _, member := range downOf(status.Arbiter[1:]) {
		causes = append(causes, member.Name+": "+text.ShortenCause(member.Cause, 100))
	}
	if len(causes) > 0 && majority.Reason != health.CertificateExpired {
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
	l.addFailing(rankDecision, majority, action).isLostMajority = true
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
