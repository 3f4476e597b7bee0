package control

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
)

// This file compares what the coordinators find. It reports the servers that work but are out of reach, and the slow ones.

// lastingAfter outlasts a reconnection, and the time until every coordinator has noticed a failure.
const lastingAfter = 5 * time.Second

// viewpoint is one coordinator that answers.
type viewpoint struct {
	address       string
	arbiterMillis int64
	connections   []health.Connection
}

// failuresOf returns the region's coordinators that cannot use a target, and the longest of their failures.
func (r *Region) failuresOf(target health.Target) (addresses []string, longest health.Connection) {
	for _, v := range r.viewpoints {
		if c := v.failureOf(target); c.Error != "" {
			addresses = append(addresses, v.address)
			if c.ForMillis >= longest.ForMillis {
				longest = c
			}
		}
	}
	return addresses, longest
}

func (v viewpoint) failureOf(target health.Target) health.Connection {
	for _, c := range v.connections {
		if c.Target == target && c.Error != "" {
			return c
		}
	}
	return health.Connection{}
}

// onlyFailingFor names the coordinators that cannot use a failing component, or returns "" if none of the region's can.
func (r *Region) onlyFailingFor(c health.Component) string {
	failing, longest := r.failuresOf(health.Target{Kind: c.Kind, Region: c.Region, Name: c.Name})
	if len(failing) < len(r.viewpoints) && millis(longest.ForMillis) >= lastingAfter {
		return r.nameOf(failing)
	}
	return ""
}

// nameOf names some of the region's coordinators.
func (r *Region) nameOf(addresses []string) string {
	if len(addresses) == len(r.viewpoints) {
		return r.Region
	}
	return "coordinator " + strings.Join(addresses, " and ") + " in " + r.Region
}

// addConnections reports each coordinator and participant that runs, but that a coordinator cannot reach.
func (l *issueList) addConnections(r *Region, regions []Region) {
	seen := map[health.Target]bool{}
	for _, v := range r.viewpoints {
		for _, c := range v.connections {
			if c.Error == "" || millis(c.ForMillis) < lastingAfter || seen[c.Target] || !isRunning(c.Target, regions) {
				continue
			}
			seen[c.Target] = true
			failing, longest := r.failuresOf(c.Target)
			impact := health.Impact{Runbook: "runbooks/link-down.md", Effect: "Check the registered endpoint, the certificates and the network between the two."}
			if c.Kind == health.Coordinator {
				impact.Effect = "Check that gRPC address in the regions file or --advertise-grpc, the certificates and the network between the two."
			}
			issue := l.addImpact(rankLink, impact, verifyAfterRepair, "%s cannot reach %s, which runs: %s", r.nameOf(failing), c, inWords(longest.Error))
			issue.between(partLink, r.Region, c.Region)
			issue.FailingMillis = longest.ForMillis
		}
	}
}

// isRunning is false just after a restart, because the last probes may be from before it.
func isRunning(target health.Target, regions []Region) bool {
	at := slices.IndexFunc(regions, func(r Region) bool { return r.Region == target.Region && r.Status != nil })
	if at < 0 || target.Kind != health.Coordinator && target.Kind != health.Participant {
		return false
	}
	home := &regions[at]
	failing, _ := home.failuresOf(target)
	hasJustStarted := target.Kind == health.Coordinator && home.Status.UpMillis > 0 && millis(home.Status.UpMillis) < restartGrace
	wasDownAtHome := target.Kind == health.Participant && len(failing) > 0 && len(failing) == len(home.viewpoints)
	return !hasJustStarted && !wasDownAtHome && !slices.ContainsFunc(home.Components, func(c health.Component) bool { return c.Kind == target.Kind && !c.Up })
}

// addArbiterLink reports the coordinators that reach no member of the arbiter.
func (l *issueList) addArbiterLink(r *Region) {
	var cutOff []string
	var failure health.Connection
	for _, v := range r.viewpoints {
		failed := slices.DeleteFunc(slices.Clone(v.connections), func(c health.Connection) bool {
			return c.Kind != health.ArbiterMember || c.Error == "" || millis(c.ForMillis) < lastingAfter
		})
		if silent(v.arbiterMillis) {
			cutOff = append(cutOff, v.address)
			failure = cmp.Or(append(failed, failure)...)
		}
	}
	const runbook = "runbooks/link-down.md"
	action := Action{Kind: CheckRegion, Region: r.Region}
	if failure.Error != "" {
		l.add(rankLink, runbook, action, "%s cannot reach the arbiter, so its global decisions wait: %s: %s", r.nameOf(cutOff), failure, failure.Error).about(partArbiterLink, r.Region)
	} else if ms := r.Status.ArbiterMillis; silent(ms) {
		l.add(rankLink, runbook, action, "%s cannot reach the arbiter (last response: %s), so its global decisions wait", r.Region, Age(ms)).about(partArbiterLink, r.Region)
	}
}

// addSlowest offers the slowest target as the cause of failures that nothing else explains. It reports whether there is one.
func (l *issueList) addSlowest(regions []Region) bool {
	var slowest health.Connection
	var from string
	for _, r := range regions {
		for _, v := range r.viewpoints {
			for _, c := range v.connections {
				if c.Error == "" && millis(c.ForMillis) >= lastingAfter && c.TookMillis > slowest.TookMillis {
					slowest, from = c, r.Region
				}
			}
		}
	}
	if from == "" {
		return false
	}
	impact := health.Impact{Runbook: pathRunbook, Effect: "No component has failed, and this one is the slowest. Check its load, its disk and the network to it."}
	issue := l.addImpact(rankLink, impact, verifyAfterRepair, "%s, or the network to it, is slow: a probe from %s takes %d ms", slowest, from, slowest.TookMillis)
	issue.Part = partOfSlow(slowest.Target, from)
	issue.slowsPayments = true
	return true
}

func partOfSlow(target health.Target, from string) Part {
	switch {
	case target.Kind == health.ArbiterMember:
		return Part{Kind: partArbiterLink, Region: from}
	case target.Region != from:
		return Part{Kind: partLink, Region: target.Region, From: from}
	case target.Kind == health.Database:
		target.Kind = health.Participant
	}
	return Part{Kind: target.Kind, Region: target.Region, Name: target.Name}
}

// addSlowJournal reports a journal whose probe succeeds while its real writes wait.
func (l *issueList) addSlowJournal(r *Region) {
	if r.Status.SlowJournal == "" || r.Status.Unhealthy()[string(health.Journal)] != "" {
		return
	}
	impact := health.Impact{Runbook: health.Impacts[health.Journal].Runbook, Effect: "Replication falls behind, and payments may wait."}
	issue := l.addImpact(rankLink, impact, verifyAfterRepair, "journal in %s is slow: %s", r.Region, r.Status.SlowJournal)
	issue.about(health.Journal, r.Region)
	issue.slowsPayments = true
}

var verifyAfterRepair = Action{Kind: VerifyRegions, Note: "after you have repaired the cause"}

// inWords rewords a cause that ends in a bare timeout, for display only.
func inWords(cause string) string {
	for _, timeout := range []string{"context deadline exceeded", "i/o timeout"} {
		if rest, hasTimedOut := strings.CutSuffix(cause, timeout); hasTimedOut {
			return rest + "no answer in time, so it is frozen, overloaded or cut off"
		}
	}
	return cause
}
