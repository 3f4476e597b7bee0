package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
)

// This file orders the issues by what depends on what. It is pure.

// Part is what an issue is about. An issue without one neither explains another, nor is explained.
type Part struct {
	Kind health.Kind `json:"kind"`
	// Region is where it is. From is the other end of a link or a path.
	Region string `json:"region,omitempty"`
	From   string `json:"from,omitempty"`
	Name   string `json:"name,omitempty"`
}

func (p Part) String() string {
	if p.From != "" {
		p.Name = strings.TrimSpace(p.Name + " from " + p.From)
	}
	return health.Component{Kind: p.Kind, Region: p.Region, Name: p.Name}.String()
}

// MayQuoteClients is false if the part's issues have only the errors of servers and of the links between them.
func (p Part) MayQuoteClients() bool {
	_, isServer := health.Impacts[p.Kind]
	return !isServer && p.Kind != partLink && p.Kind != partArbiterLink
}

// The kinds of parts that are no servers. The values are part of the HTTP API.
const (
	partClock        health.Kind = "clock"
	partArbiterLink  health.Kind = "arbiter link"
	partLink         health.Kind = "link"
	partReplication  health.Kind = "replication"
	partBound        health.Kind = "loss bound"
	partCalls                    = health.Kind(paths.Calls)
	partOperation    health.Kind = "operation"
	partAccounts     health.Kind = "accounts"
	partPolicy       health.Kind = "at-risk policy"
	partTransactions             = health.Kind(paths.Transactions)
	partClients                  = health.Kind(paths.Clients)
	partReplicas     health.Kind = "replicas"
	partStuck        health.Kind = "stuck transactions"
	partRecovery     health.Kind = "recovery"
	partVerification health.Kind = "verification"
	partSurvival     health.Kind = "survival"
	partDivergence   health.Kind = "divergence"
	partStoppedSlot  health.Kind = "stopped slot"
	partMaintenance  health.Kind = "maintenance"
	partAutomation   health.Kind = "automation"
)

// layers has each kind after those that it depends on. A divergence is in none, because it outlasts its cause.
var layers = []health.Kind{
	partAutomation, partMaintenance,
	health.Arbiter, health.Region, health.Etcd, health.Journal, health.Participant, health.Kafka, partArbiterLink, partLink, partReplication, partBound,
	partCalls, partOperation, partAccounts, partPolicy, partClock, health.Coordinator, partTransactions, partClients, partReplicas, partStuck,
	health.ArbiterMember, partRecovery, partVerification, partSurvival, partStoppedSlot,
}

// explains reports whether one issue can cause another of the same layer or a later one.
func explains(cause, effect *Issue) bool {
	c, e := cause.Part, effect.Part
	is := func(kinds ...health.Kind) bool { return slices.Contains(kinds, c.Kind) }
	isAtEitherEnd := c.Region == e.Region || c.Region == e.From
	isOnSameLink := isAtEitherEnd && (c.From == e.Region || c.From == e.From)
	if cause.Planned {
		return explainsAsPlanned(cause, effect)
	}
	if _, isServer := health.Impacts[e.Kind]; cause.isUnused && !isServer {
		return explainsAsUnused(c, e)
	}
	switch e.Kind {
	case health.Region, health.Coordinator: // A coordinator cannot finish starting without the arbiter.
		return cause.isLostMajority && effect.Reason == health.Starting
	case health.Etcd, health.Journal, health.Participant, health.Kafka:
		return is(health.Etcd, health.Journal, health.Participant) && sharesFault(cause, effect)
	case health.ArbiterMember: // Nothing records a member's region, so only the time can tie it to one.
		failedWithIt := cause.FailingMillis > 0 && millis(cause.FailingMillis-effect.FailingMillis).Abs() <= together
		return is(health.Arbiter) && cause.slowsPayments || is(health.Region, health.Etcd) && failedWithIt
	case partStoppedSlot:
		return cause.hasLostData && isAtEitherEnd
	case partArbiterLink:
		return is(health.Arbiter)
	case partLink, partReplication:
		isCallersFault := is(health.Participant) && c.Region == e.From && cause.failsOnlySome && beganTogether(cause, effect)
		return isCallersFault || is(health.Region, health.Etcd, health.Journal) && isAtEitherEnd || is(health.Kafka) && c.Region == e.From ||
			is(partLink, partReplication) && isOnSameLink || is(health.Arbiter) && e.Kind == partReplication
	case partBound:
		return !is(health.Participant)
	case partCalls:
		return is(health.Region, health.Participant) && c.Region == e.Region || is(partLink) && isOnSameLink || is(partCalls) && c.Name == e.Name
	case partAccounts:
		return is(health.Region, partOperation) || is(health.Participant) && c.Region == e.Region
	case partReplicas: // No fault of a server makes SQL reject a row.
		return e.Name != waitingRows && is(health.Journal, health.Participant, partCalls) && c.Region == e.Region
	case partTransactions, partClients: // A payment may need every region.
		return true
	case partStuck: // A half-posted transaction needs its own next step, unless a server is to blame.
		return is(health.Arbiter, health.Region, health.Etcd, health.Participant, partLink)
	case partRecovery:
		return is(health.Region, health.Etcd, health.Journal, health.Participant, partLink, partOperation)
	case partVerification:
		return !is(health.Coordinator, health.ArbiterMember, partPolicy)
	case partSurvival:
		return !is(partTransactions, partClients, partStuck, partVerification, partClock)
	default:
		return false
	}
}

// together is the longest time between the first failures of two servers that share a fault. Probes time out at different rates.
const together = 15 * time.Second

// beganTogether is true if either start is unknown. A participant reports 1 ms for that.
func beganTogether(a, b *Issue) bool {
	return min(a.FailingMillis, b.FailingMillis) <= 1 || millis(a.FailingMillis-b.FailingMillis).Abs() <= together
}

// sharesFault reports whether two servers of one region probably fail for one cause, such as their machine, disk or network.
func sharesFault(a, b *Issue) bool {
	if a.Part.Region != b.Part.Region {
		return false
	}
	if a.needsOnlyRepair && b.needsOnlyRepair {
		hasSameReason := a.Reason.Hangs() && b.Reason.Hangs() || a.Reason == b.Reason && a.Reason == health.Full
		return hasSameReason || beganTogether(a, b)
	}
	areParticipants := a.Part.Kind == health.Participant && b.Part.Kind == health.Participant
	return areParticipants && a.Action == b.Action || a.Reason == health.Starting && b.Reason == health.Starting
}

// explainsAsPlanned is explains for an operator's intention.
func explainsAsPlanned(cause, effect *Issue) bool {
	e := effect.Part
	if e.Kind == partSurvival {
		return cause.endsProtection
	}
	_, isServer := health.Impacts[e.Kind]
	followsStop := isServer || slices.Contains([]health.Kind{partArbiterLink, partLink, partReplication, partReplicas, partRecovery}, e.Kind)
	return cause.isEmptied && followsStop && (e.Region == cause.Part.Region || e.From == cause.Part.Region)
}

// mayFailPayments is false for a warning that must not take the blame for a critical issue.
func (i *Issue) mayFailPayments() bool {
	return i.Critical || i.slowsPayments || slices.Contains([]health.Kind{partArbiterLink, partLink, partBound, partOperation}, i.Part.Kind)
}

// lastsUntilTakeover reports whether requests may have failed only until others took the slots of a region or a coordinator.
// Such a cause is a mere warning afterwards, and explains no lasting failure elsewhere.
func lastsUntilTakeover(cause, effect *Issue) bool {
	switch cause.Part.Kind {
	case health.Region:
		return effect.hasEnded || cause.justFailedOver
	case health.Etcd, health.Journal, health.Kafka: // Clients may still enter a region that was failed over.
		return effect.Part.From == cause.Part.Region
	case health.Coordinator:
		isInItsSlots := effect.Part.Kind == partTransactions && effect.Part.Region == cause.Part.Region
		return isInItsSlots && millis(effect.FailingMillis) < paths.Window
	default:
		return false
	}
}

// restartGrace is for how long a failure is only a warning, because a restart looks the same.
const restartGrace = 15 * time.Second

// incident is a cause and its consequences.
type incident []Issue

// arrange returns each cause followed by its consequences. Critical causes come first, and the given order decides otherwise.
func arrange(issues []Issue) []Issue {
	incidents := make([]incident, len(issues))
	roots := rootCauses(issues)
	for i, root := range roots {
		if root == i {
			incidents[i] = slices.Insert(incidents[i], 0, issues[i])
			continue
		}
		consequence := issues[i]
		consequence.CausedBy = issues[root].Part.String()
		consequence.Effect = strings.TrimSpace(strings.TrimPrefix(consequence.Effect, unexplained))
		incidents[root] = append(incidents[root], consequence)
	}
	var majority, critical, recent, others []Issue
	for _, in := range incidents {
		hasStoppedWork := slices.ContainsFunc(in, func(i Issue) bool { return i.Critical })
		in.nameSharedFault()
		switch in.setSeverity(); {
		case !hasStoppedWork:
			others = append(others, in...)
		case in[0].isLostMajority:
			majority = in
		case in[0].Critical:
			critical = append(critical, in...)
		default:
			recent = append(recent, in...)
		}
	}
	if len(majority) > 0 && len(critical) > 0 { // It blocks the failover that would end the others.
		majority[0].Critical = true
	}
	return append([]Issue{}, slices.Concat(majority, critical, recent, others)...)
}

// nameSharedFault keeps the first of several failing servers from taking all the blame.
func (in incident) nameSharedFault() {
	var kinds []string
	for _, i := range in {
		if i.needsOnlyRepair && i.Part.Region == in[0].Part.Region && !slices.Contains(kinds, string(i.Part.Kind)) {
			kinds = append(kinds, string(i.Part.Kind))
		}
	}
	if len(kinds) > 1 && in[0].needsOnlyRepair {
		in[0].Shared = true
		shared := fmt.Sprintf("Several servers in %s fail together (%s), so check what they share, such as a machine, a disk or the network.", in[0].Part.Region, strings.Join(kinds, ", "))
		in[0].Effect = strings.TrimSpace(shared + " " + in[0].Effect)
	}
}

// rootCauses returns the position of each issue's cause, which is its own if no other explains it.
func rootCauses(issues []Issue) []int {
	roots := make([]int, len(issues))
	for i := range roots {
		roots[i] = i
	}
	var earlier []int
	for _, kind := range layers {
		for i := range issues {
			effect := &issues[i]
			if effect.Part.Kind != kind {
				continue
			}
			isCause := func(c int) bool {
				cause := &issues[c]
				isPeer := cause.needsOnlyRepair && effect.needsOnlyRepair && !issues[roots[c]].Planned
				return explains(cause, effect) && (cause.mayFailPayments() || !effect.Critical || isPeer || lastsUntilTakeover(cause, effect))
			}
			isFailedCause := func(c int) bool { return isCause(c) && !issues[roots[c]].slowsPayments }
			if at := slices.IndexFunc(earlier, isFailedCause); at >= 0 {
				roots[i] = roots[earlier[at]]
			} else if at := slices.IndexFunc(earlier, isCause); at >= 0 {
				roots[i] = roots[earlier[at]]
			}
			earlier = append(earlier, i)
		}
	}
	return roots
}

// setSeverity applies restartGrace, and makes the cause as severe as its worst consequence.
func (in incident) setSeverity() {
	for i := range in {
		age := cmp.Or(in[i].FailingMillis, in[0].FailingMillis)
		if isRecent := age > 0 && millis(age) < restartGrace; isRecent {
			in[i].Critical = false
		}
		in[0].Critical = in[0].Critical || in[i].Critical
	}
}
