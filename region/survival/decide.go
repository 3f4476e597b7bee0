package survival

import (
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
	// SetAside lets the watcher's region continue without some databases. It compares the roster.
	SetAside Kind = "set databases aside in"
	// FailBack moves the region's slots back to it.
	FailBack Kind = "fail back"
	// Drain notes the region's slots in Intentions.Homes, and hands them to the watcher's. It aborts a move to the region.
	Drain Kind = "drain"
	// CompleteMove drives the planned move from the region to its end.
	CompleteMove Kind = "complete the move from"
)

// Action is one step of a watcher.
type Action struct {
	Kind   Kind
	Region string
	Why    string
	// Databases has the names for SetAside, joined by commas.
	Databases string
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
	// MoveIdle is how long that operation has completed no batch. It is 0 unless a watcher has started it, and while an operator has paused it.
	MoveIdle time.Duration
	// FailbackAfter is how long a region must be healthy before its first failback.
	FailbackAfter time.Duration
	// The arbiter keeps decisions for a region that is out until it is OverBudget, or for KeepFor unless that is 0.
	// KeepFor must end well before the journals forget the outcomes, because a takeover runs a decision without one again.
	OverBudget bool
	KeepFor    time.Duration
	NowMillis  int64
	// Intentions must not be older than Roster.
	Intentions Intentions
	// JustChanged means that the watcher has seen the roster change within Precedence.
	JustChanged bool
	// Recovered names the region that the watcher has recovered last, for as long as it is out and healthy.
	Recovered string
}

// Precedence is how long the region that was put out last leaves the promotion to the others.
const Precedence = 10 * time.Second

// The waits before a failback that follows a relapse, and the time after which earlier failovers no longer count.
const (
	firstRelapseWait = 10 * time.Minute
	longestWait      = time.Hour
	stableAfter      = 2 * longestWait
)

// Decide returns the next action. Usually only one coordinator gets one, but it is safe if several do.
func Decide(v View) Action {
	self := v.region(v.Self)
	// A region that has lost its stores has no watcher, and its recovery waits until its dead databases are set aside.
	standsIn := watcherOf(self) == "" && len(self.Reports) > 0 && self.Reports[0].Member == v.Member
	if standsIn && v.Roster.Phase == On && AllStrict(v.Owners) && !v.isCurrent(v.Self) {
		return v.setAside()
	}
	if watcherOf(self) != v.Member {
		return Action{}
	}
	if v.Roster.Phase != On {
		return v.enter()
	}
	if !AllStrict(v.Owners) {
		return Action{Kind: Record, Why: "a manual failover or a restore of the arbiter has ended the protection", Then: &Roster{Phase: Entering}}
	}
	if !v.isCurrent(v.Self) {
		if action := v.promote(); action.Kind != Wait {
			return action
		}
		return v.setAside()
	}
	if choices := Choose(v); len(choices) > 0 {
		return v.depose(choices[0])
	}
	for _, step := range []func(*Health) Action{v.continueTaking, v.takeSlots, v.finishTaking, v.takeStranded, v.noteCheckpoints, v.trim, v.rejoin, v.drain, v.failBack, v.completeMove, v.rebuild} {
		for i := range v.Regions {
			if action := step(&v.Regions[i]); action.Kind != Wait {
				return action
			}
		}
	}
	// Leaving erases the roster, which is the only record of an outdated region. It also cancels a failback that is not due yet.
	isAwaited := func(h Health) bool {
		return !v.isCurrent(h.Name) || v.hasSlotsAway(h.Name) && v.hasWaitedForFailback(&h)
	}
	if v.leads() && v.everyCoordinator(false) && v.isSettled() && !slices.ContainsFunc(v.Regions, isAwaited) {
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

func (v *View) isCurrent(region string) bool { return v.Roster.Regions[region].State == Current }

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

// allStoreCheckpoints needs a report from every coordinator of every region.
func (v *View) allStoreCheckpoints() bool {
	return !slices.ContainsFunc(v.Regions, func(h Health) bool {
		return !h.all(func(r Report) bool { return r.Checkpoints && r.Peers <= len(h.Reports) })
	})
}

// noteCheckpoints keeps Roster.Checkpoints true to an upgrade, or to its rollback.
func (v *View) noteCheckpoints(h *Health) Action {
	hasOlderRelease := slices.ContainsFunc(h.Reports, func(r Report) bool { return !r.Checkpoints })
	changed := v.Roster
	switch {
	case !v.leads():
	case changed.Checkpoints && hasOlderRelease:
		changed.Checkpoints = false
		return Action{Kind: Record, Region: h.Name, Why: "a coordinator stores no checkpoints", Then: &changed}
	case !changed.Checkpoints && v.allStoreCheckpoints():
		changed.Checkpoints = true
		return Action{Kind: Record, Why: "every coordinator stores checkpoints", Then: &changed}
	}
	return Action{}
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
		protected := &Roster{Phase: On, Checkpoints: v.allStoreCheckpoints()}
		for _, h := range v.Regions {
			protected = protected.with(h.Name, Member{State: Current})
		}
		return Action{Kind: Protect, Why: "all earlier transactions have finished", Then: protected}
	}
	return Action{}
}

func (v *View) depose(c Choice) Action {
	isFailover := v.ownsSlots(c.Region)
	roster := v.Roster.PutOut(c.Region, c.Why, isFailover, v.NowMillis)
	m := roster.Regions[c.Region]
	m.Relapses = c.relapses(v.Roster.Regions[c.Region])
	if isFailover {
		m.PassedProbes = c.PassesProbes
	}
	if isFailover && v.region(c.Region).Leaving { // A planned stop does not lengthen the wait before a failback.
		m.Failovers--
	}
	return Action{Kind: Record, Region: c.Region, Why: "it is out, because " + c.Why, Then: roster.with(c.Region, m)}
}

// isTaker reports whether the watcher's region should fail over a region that is out. The target of a running operation keeps that task.
func (v *View) isTaker(from string) bool {
	if !v.Roster.IsOut(from) {
		return false
	}
	if len(v.Moving) == 2 && v.Moving[0] == from && v.canAct(*v.region(v.Moving[1])) {
		return v.Moving[1] == v.Self
	}
	return v.heirOf(from) == v.Self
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
	isWanted := !v.Intentions.AutomationOff && !v.isKeptOut(h.Name) && !h.Leaving
	return isWanted && v.leads() && !h.isStopping() && !slices.ContainsFunc(v.Regions, func(peer Health) bool {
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

// rejoin recovers a region during the end of its wait. The wait is short once the cover has ended, because the deployment then depends on the others alone.
func (v *View) rejoin(h *Health) Action {
	m := v.Roster.Regions[h.Name]
	wait := rejoinWait(m)
	if !m.Covered {
		wait = min(wait, firstRejoinWait)
	}
	if h.hasLackedService {
		wait = max(wait, firstRejoinWait)
	}
	switch {
	case h.Healthy > max(longestGap, wait-firstRejoinWait) && v.mayRecover(h):
		action := Action{Kind: Recover, Region: h.Name, Why: "it answers again"}
		if h.Healthy > wait {
			action.Then = v.Roster.with(h.Name, m.in(Joining))
		}
		if v.Recovered != h.Name {
			return action
		}
		if action.Kind = Record; action.Then != nil {
			return action
		}
	case h.Healthy > 0 && m.State == Joining && v.mayRejoin(h):
		m = m.in(Current)
		return Action{Kind: Admit, Region: h.Name, Why: "it has recovered", Then: v.Roster.with(h.Name, m)}
	}
	return Action{}
}

// rebuild recovers a region that answers but fails its probes, as when its stores are refused. The region stays out.
// This may never succeed, so it is the last step. A covered region that only lacks a server needs no rebuild.
func (v *View) rebuild(h *Health) Action {
	failsProbes := len(h.Reports) == 0 || h.Failing > 0
	onlyLacksServer := v.Roster.Regions[h.Name].Covered && slices.ContainsFunc(h.Reports, func(r Report) bool { return r.LacksService })
	if failsProbes && !onlyLacksServer && v.mayRecover(h) {
		return Action{Kind: Recover, Region: h.Name, Why: "it answers again"}
	}
	return Action{}
}

func (v *View) hasSlotsAway(region string) bool {
	return v.Roster.Regions[region].Displaced || v.Intentions.AwaitsReturn(region, v.Owners)
}

func (v *View) failBack(h *Health) Action {
	m := v.Roster.Regions[h.Name]
	isRecovering := slices.ContainsFunc(v.Owners[:], func(o slot.Owner) bool { return o.Lost != 0 })
	awaitsOtherMove := len(v.Moving) == 2 && v.Moving[1] != h.Name
	hasSlotsAway := v.hasSlotsAway(h.Name)
	switch {
	// Another region decides, because a region's own watcher sees neither its links nor whether others serve better.
	case v.heirOf(h.Name) != v.Self || m.State != Current || isRecovering || awaitsOtherMove || v.isDrained(h.Name) || v.Intentions.AutomationOff:
	case hasSlotsAway && v.hasWaitedForFailback(h) && !h.sparesAny():
		m.Displaced = false
		m.PassedProbes = false
		return Action{Kind: FailBack, Region: h.Name, Why: "it is current and healthy", Then: v.Roster.with(h.Name, m)}
	case !hasSlotsAway && m.Failovers+m.Relapses > 0 && h.Healthy > stableAfter:
		m.Failovers = 0
		m.Relapses = 0
		return Action{Kind: Record, Region: h.Name, Why: "it is stable again", Then: v.Roster.with(h.Name, m)}
	}
	return Action{}
}

// abandonedAfter is long, because the preparation of a large batch shows no progress, and a second driver would repeat it.
const abandonedAfter = time.Minute

// completeMove has the target finish a move that nobody seems to drive, as after a restart of its driver or the end of its drain.
// Recoveries and failbacks wait for it. It is safe if the first driver continues too.
func (v *View) completeMove(h *Health) Action {
	isAbandoned := v.MoveIdle >= abandonedAfter && slices.Equal(v.Moving, []string{h.Name, v.Self})
	if !isAbandoned || !v.isCurrent(h.Name) || v.region(v.Self).Healthy == 0 {
		return Action{}
	}
	return Action{Kind: CompleteMove, Region: h.Name, Why: "nobody drives that move"}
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
	switch a.Kind {
	case Record:
		return running.Kind != Record
	case TakeOver:
		return running.Kind != TakeOver || running.Region != a.Region
	case Promote:
		return running.Kind != Promote
	default:
		return false
	}
}

// Outdates reports whether a running action must end, because another watcher has taken over or completed it, its link has failed again,
// or an operator no longer wants it.
func (v *View) Outdates(running Action) bool {
	watcher := watcherOf(v.region(v.Self))
	isCutOff := max(v.region(v.Self).CutOff[running.Region], v.region(running.Region).CutOff[v.Self]) >= MoveCost
	// A region that has stood in for a slow leader gives way. Two recoveries would each cancel the other's seed.
	leader := slices.IndexFunc(v.Regions, v.canAct)
	isOutranked := leader >= 0 && leader < v.index(v.Self)
	if isReplaced := watcher != "" && watcher != v.Member; isReplaced || v.Roster.IsOut(v.Self) && running.Kind != Promote && running.Kind != SetAside {
		return true
	}
	switch running.Kind {
	case Recover:
		return v.isCurrent(running.Region) || isCutOff || isOutranked || v.isKeptOut(running.Region) || v.Intentions.AutomationOff
	case FailBack:
		return v.isDrained(running.Region)
	default:
		return false
	}
}
