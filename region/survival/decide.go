package survival

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file chooses a watcher's next action.

// Kind names the work of an action.
type Kind string

const (
	// Wait does nothing.
	Wait Kind = ""
	// Record only writes the roster.
	Record Kind = "record"
	// Enter checks the arbiter's voters and the failover policy.
	Enter Kind = "enter"
	// Raise gives each slot that is not strict a strict epoch, and Relax ends that. Both compare the roster.
	Raise Kind = "raise the epochs"
	Relax Kind = "leave"
	// Protect waits until every region has reached the others' heads, and has every account definition. Its write also requires unchanged epochs.
	Protect Kind = "protect"
	// TakeOver ends any other operation, and fails the region's slots over to the watcher's. It retakes any left unserved there.
	TakeOver Kind = "take over"
	// Promote checks that the watcher's journal can continue from the arbiter, and gives its region the definitions that are kept there.
	// Its write also requires unchanged epochs.
	Promote Kind = "promote"
	// Recover has the region hand back its slots, and rebuilds what it has lost. It may be repeated.
	Recover Kind = "recover"
	// Admit waits until the region has reached the others' heads, and has every account definition.
	Admit Kind = "admit"
	// FailBack moves the region's slots back to it.
	FailBack Kind = "fail back"
)

// Action is one step of a watcher.
type Action struct {
	Kind   Kind
	Region string
	Why    string
	// Then, unless nil, replaces the roster once the work has succeeded, if the roster is still the one of the View.
	Then *Roster
}

// View is what a watcher knows. Any of it may be outdated, but Owners must not be older than Roster.
type View struct {
	// Self is the watcher's region, and Member its coordinator.
	Self, Member string
	Roster       Roster
	Owners       *slot.Map
	// Regions has all members of the deployment, in the order of their indexes.
	Regions []Health
	// Moving has the source and the target of the operation in progress.
	Moving []string
	// FailbackAfter is how long a region must be healthy before its first failback.
	FailbackAfter time.Duration
	// The arbiter keeps decisions for a region that is out until it is OverBudget, or for KeepFor unless that is 0.
	// KeepFor must end well before the journals forget the outcomes, because a takeover runs a decision without one again.
	OverBudget bool
	KeepFor    time.Duration
	NowMillis  int64
}

// The waits before a failback that follows a relapse, and the time after which earlier failovers no longer count.
const (
	firstRelapseWait = 10 * time.Minute
	longestWait      = time.Hour
	stableAfter      = 2 * longestWait
)

// recoveredFor is how long a region must be healthy before it puts a failing one out. After a shared fault, one always recovers first.
const recoveredFor = 10 * time.Second

// Decide returns the next action. Usually only one coordinator gets one, but it is safe if several do.
func Decide(v View) Action {
	self := v.region(v.Self)
	if watcherOf(self) != v.Member {
		return Action{}
	}
	if v.Roster.Phase != On {
		return v.enter()
	}
	if !AllStrict(v.Owners) {
		return Action{Kind: Record, Why: "a manual failover or a restore of the arbiter has ended the protection", Then: &Roster{Phase: Entering}}
	}
	if v.Roster.Regions[v.Self].State != Current {
		return v.promote(self)
	}
	for i := range v.Regions {
		if other := &v.Regions[i]; other != self && !v.Roster.IsOut(other.Name) {
			if why := v.suspicion(self, other); why != "" {
				return v.depose(other.Name, why)
			}
		}
	}
	for _, step := range []func(*Health) Action{v.continueTaking, v.takeSlots, v.finishTaking, v.takeStranded, v.trim, v.uncover, v.rejoin, v.failBack, v.rebuild} {
		for i := range v.Regions {
			if action := step(&v.Regions[i]); action.Kind != Wait {
				return action
			}
		}
	}
	// Leaving erases the roster, which is the only record of an outdated region. Only the leader knows that no failback is due.
	isOutdated := func(h Health) bool { return v.Roster.Regions[h.Name].State != Current }
	if v.leads() && v.everyCoordinator(false) && v.isSettled() && !slices.ContainsFunc(v.Regions, isOutdated) {
		return Action{Kind: Record, Why: "no coordinator has --survive region", Then: &Roster{}}
	}
	return Action{}
}

// watcherOf returns the region's first coordinator whose own stores work, or "".
func watcherOf(h *Health) string {
	for _, r := range h.Reports {
		if r.FailingStore == "" {
			return r.Member
		}
	}
	return ""
}

func (v *View) index(region string) int {
	return slices.IndexFunc(v.Regions, func(h Health) bool { return h.Name == region })
}

func (v *View) region(name string) *Health {
	if i := v.index(name); i >= 0 {
		return &v.Regions[i]
	}
	return &Health{}
}

func (v *View) ownsSlots(region string) bool {
	return slices.ContainsFunc(v.Owners[:], func(o slot.Owner) bool { return o.Region == region })
}

// leads reports whether the watcher's region is the first current one that has a watcher.
func (v *View) leads() bool {
	return v.index(v.Self) == slices.IndexFunc(v.Regions, v.canAct)
}

func (v *View) canAct(h Health) bool {
	return v.Roster.Regions[h.Name].State == Current && watcherOf(&h) != ""
}

// everyCoordinator reports whether all regions report, and all of their coordinators have the flag, or none.
func (v *View) everyCoordinator(wants bool) bool {
	return !slices.ContainsFunc(v.Regions, func(h Health) bool {
		return !h.all(func(r Report) bool { return r.Wants == wants && r.Peers <= len(h.Reports) })
	})
}

func (v *View) isSettled() bool {
	return len(v.Moving) == 0 && !slices.ContainsFunc(v.Owners[:], func(o slot.Owner) bool { return o.Status != slot.Active || o.Lost != 0 })
}

// enter has the steps into the mode, and the last step out of it. They need every region, so the first one takes them.
func (v *View) enter() Action {
	isOff := v.Roster.Phase == Off
	switch {
	case v.index(v.Self) != 0 || !v.isSettled():
	case isOff && AnyStrict(v.Owners):
		return Action{Kind: Relax, Why: "no coordinator has --survive region"}
	case !isOff && v.everyCoordinator(false):
		return Action{Kind: Record, Why: "no coordinator has --survive region", Then: &Roster{}}
	case !v.everyCoordinator(true) || len(v.Regions) < 2:
	case isOff:
		return Action{Kind: Enter, Why: "every coordinator has --survive region", Then: &Roster{Phase: Entering}}
	case !covers(v.Regions, v.Owners, func(r Report) []int { return r.Adopted }): // A new epoch would forget where the accounts were released.
	case !AllStrict(v.Owners):
		return Action{Kind: Raise, Why: "every decision must be global"}
	case covers(v.Regions, v.Owners, func(r Report) []int { return r.Protected }):
		protected := &Roster{Phase: On}
		for _, h := range v.Regions {
			protected = protected.with(h.Name, Member{State: Current})
		}
		return Action{Kind: Protect, Why: "all earlier transactions have finished", Then: protected}
	}
	return Action{}
}

// suspicion says why another region should be put out, or returns "".
func (v *View) suspicion(self, other *Health) string {
	if why := failure(self, other); why != "" {
		return why
	}
	if max(self.CutOff[other.Name], other.CutOff[self.Name]) >= CutOffFor && v.outranks(self, other) {
		return fmt.Sprintf("its link to %s has been down for %v", self.Name, CutOffFor)
	}
	isFitter := self.Healthy > 0 && (!isStalled(self.Name, v.Roster, v.Regions) || v.outranks(self, other))
	if v.OverBudget && isFitter && isStalled(other.Name, v.Roster, v.Regions) { // A full arbiter would stop every payment.
		return "it has stopped replicating, and the arbiter is over its budget"
	}
	return ""
}

// failure says why another region serves nobody, or returns "".
func failure(self, other *Health) string {
	switch {
	case other.isSilent():
		return fmt.Sprintf("it has not reported to the arbiter for %v", other.Silent.Truncate(time.Second))
	case other.Failing >= FailingFor && (self.Healthy >= recoveredFor || self.Failing > 0 && other.StoreFailing >= FailingFor):
		return fmt.Sprintf("%s has committed nothing for %v", cmp.Or(other.Reports[0].FailingStore, other.Reports[0].FailingService), other.Failing.Truncate(time.Second))
	}
	return ""
}

// outranks decides which of two regions continues when their link fails. self is current.
func (v *View) outranks(self, other *Health) bool {
	switch {
	case v.Roster.Regions[other.Name].State != Current:
		return true
	case (self.Failing == 0) != (other.Failing == 0):
		return self.Failing == 0
	case v.ownsSlots(self.Name) != v.ownsSlots(other.Name):
		return v.ownsSlots(self.Name)
	}
	return v.index(self.Name) < v.index(other.Name)
}

func (v *View) depose(region, why string) Action {
	m := v.Roster.Regions[region]
	m.Covered = m.State == Current
	m.LeftMillis = cmp.Or(m.LeftMillis, v.NowMillis)
	m.Why = why
	m.State = Out
	if v.ownsSlots(region) {
		m.Displaced = true
		m.Failovers++
	}
	return Action{Kind: Record, Region: region, Why: "it is out, because " + why, Then: v.Roster.with(region, m)}
}

// isTaker reports whether the watcher's region should fail over a region that is out. The target of a running operation keeps that task.
func (v *View) isTaker(from string) bool {
	if !v.Roster.IsOut(from) {
		return false
	}
	if len(v.Moving) == 2 && v.Moving[0] == from && v.canAct(*v.region(v.Moving[1])) {
		return v.Moving[1] == v.Self
	}
	return v.leads()
}

func takeOverIf(isDue bool, h *Health) Action {
	if !isDue {
		return Action{}
	}
	return Action{Kind: TakeOver, Region: h.Name, Why: "it is out"}
}

// continueTaking keeps a failover running until it has served its slots.
func (v *View) continueTaking(h *Health) Action {
	isUnserved := func(o slot.Owner) bool { return o.Region == v.Self && o.Status == slot.Taken }
	return takeOverIf(slices.Index(v.Moving, h.Name) == 0 && v.isTaker(h.Name) && slices.ContainsFunc(v.Owners[:], isUnserved), h)
}

// takeSlots precedes finishTaking, because no account is promoted while any region that is out owns a slot.
func (v *View) takeSlots(h *Health) Action {
	return takeOverIf(v.isTaker(h.Name) && v.ownsSlots(h.Name), h)
}

func (v *View) finishTaking(h *Health) Action {
	return takeOverIf(v.isTaker(h.Name) && slices.Contains(v.Moving, h.Name), h)
}

// takeStranded covers the slots that have arrived without their accounts. Only their owner can promote those.
func (v *View) takeStranded(h *Health) Action {
	return takeOverIf(v.Roster.IsOut(h.Name) && v.region(v.Self).isStrandedBy(h.Name) && !v.isInvolved(h.Name), h)
}

func (v *View) isInvolved(region string) bool {
	return slices.Contains(v.Moving, region) || v.ownsSlots(region)
}

// mayRejoin requires links to all current regions, because any of them would put the region out again.
// While the region is stopping, the reports do not show whether its links work.
func (v *View) mayRejoin(h *Health) bool {
	return v.leads() && !h.isStopping() && !slices.ContainsFunc(v.Regions, func(peer Health) bool {
		isCutOff := peer.cannotReach(h.Name) || peer.isBlockedFrom(h) || peer.CutOff[h.Name] > 0 || h.CutOff[peer.Name] > 0
		return v.Roster.Regions[peer.Name].State == Current && isCutOff
	})
}

// reaches asks only the watcher's own report. A coordinator that is starting has probed nothing, so it lists no region as unreachable.
func (v *View) reaches(region string) bool {
	return slices.ContainsFunc(v.region(v.Self).Reports, func(r Report) bool { return r.Member == v.Member && !slices.Contains(r.Unreachable, region) })
}

// mayRecover waits for the region's failover, which can continue only while the region is out.
// It waits for any other operation too. The recovery would refuse to start, and would keep an interrupted failback from resuming.
func (v *View) mayRecover(h *Health) bool {
	return v.Roster.IsOut(h.Name) && v.reaches(h.Name) && v.mayRejoin(h) && len(v.Moving) == 0 && !v.ownsSlots(h.Name) && !slices.ContainsFunc(v.Regions, func(peer Health) bool {
		return v.canAct(peer) && peer.isStrandedBy(h.Name)
	})
}

// rejoin waits until the other watchers have had time to see that the region is healthy.
func (v *View) rejoin(h *Health) Action {
	m := v.Roster.Regions[h.Name]
	switch {
	case h.Healthy > longestGap && v.mayRecover(h):
		m = m.in(Joining)
		return Action{Kind: Recover, Region: h.Name, Why: "it answers again", Then: v.Roster.with(h.Name, m)}
	case h.Healthy > 0 && m.State == Joining && v.mayRejoin(h):
		m = m.in(Current)
		return Action{Kind: Admit, Region: h.Name, Why: "it has recovered", Then: v.Roster.with(h.Name, m)}
	}
	return Action{}
}

// rebuild recovers a region that answers but is not healthy, as when its stores are refused. The region stays out.
// This may never succeed, so it is the last step. A region keeps its cover while the recovery could only wait for a server.
func (v *View) rebuild(h *Health) Action {
	keepsCover := v.Roster.Regions[h.Name].Covered && slices.ContainsFunc(h.Reports, func(r Report) bool { return r.LacksService })
	if h.Healthy == 0 && !keepsCover && v.mayRecover(h) {
		return Action{Kind: Recover, Region: h.Name, Why: "it answers again"}
	}
	return Action{}
}

func (v *View) failBack(h *Health) Action {
	m := v.Roster.Regions[h.Name]
	isRecovering := slices.ContainsFunc(v.Owners[:], func(o slot.Owner) bool { return o.Lost != 0 })
	awaitsOtherMove := len(v.Moving) == 2 && v.Moving[1] != h.Name
	switch {
	case !v.leads() || m.State != Current || isRecovering || awaitsOtherMove:
	case m.Displaced && h.Healthy > FailbackWait(m, v.FailbackAfter):
		m.Displaced = false
		return Action{Kind: FailBack, Region: h.Name, Why: "it is current and healthy", Then: v.Roster.with(h.Name, m)}
	case !m.Displaced && m.Failovers > 0 && h.Healthy > stableAfter:
		m.Failovers = 0
		return Action{Kind: Record, Region: h.Name, Why: "it is stable again", Then: v.Roster.with(h.Name, m)}
	}
	return Action{}
}

// FailbackWait returns how long a region must be healthy before it gets its slots back.
func FailbackWait(m Member, first time.Duration) time.Duration {
	if m.Failovers <= 1 {
		return first
	}
	return max(first, min(firstRelapseWait<<min(m.Failovers-2, 3), longestWait))
}

// Interrupts reports whether an action must end one that is still running.
func (a Action) Interrupts(running Action) bool {
	return a.Kind == Record && running.Kind != Record || a.Kind == TakeOver && (running.Kind != TakeOver || running.Region != a.Region)
}

// Outdates reports whether a running action must end, because another watcher has taken over or completed it, or its link has failed again.
func (v *View) Outdates(running Action) bool {
	watcher := watcherOf(v.region(v.Self))
	isCutOff := max(v.region(v.Self).CutOff[running.Region], v.region(running.Region).CutOff[v.Self]) >= CutOffFor
	// A region that has stood in for a slow leader gives way. Two recoveries would each cancel the other's seed.
	leader := slices.IndexFunc(v.Regions, v.canAct)
	isOutranked := leader >= 0 && leader < v.index(v.Self)
	return watcher != "" && watcher != v.Member || v.Roster.IsOut(v.Self) && running.Kind != Promote ||
		running.Kind == Recover && (v.Roster.Regions[running.Region].State == Current || isCutOff || isOutranked)
}
