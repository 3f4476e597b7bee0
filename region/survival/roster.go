// Package survival decides what the coordinators do under lockstep serve --survive region. It does no I/O, and reads no clock.
//
// A failover loses nothing, because:
//  1. While the roster is On and every slot is strict, each decision is in the arbiter before it takes effect.
//  2. The arbiter keeps a decision until every region that is not Trimmed has it in its journal.
//  3. A region becomes Current only after it has reached the heads that were read while it was Joining, or while it is Covered.
//  4. Only a Current region takes slots, only from one that is Out, and each of its writes compares the roster.
//
// Durations only choose when a step is tried. A false suspicion costs a pause.
package survival

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// The roster's row in the arbiter.
const (
	Table     = "survival"
	RosterKey = "roster"
)

// Phase says how far a deployment has entered the mode. The texts are stored.
type Phase string

const (
	// Off is also the phase of a deployment without a roster.
	Off Phase = ""
	// Entering means that slots are being made strict, and that earlier transactions may be open or unreplicated.
	Entering Phase = "entering"
	// On means that all earlier transactions have finished in every journal.
	On Phase = "on"
)

// State says whether a region may be promoted. The texts are stored.
type State string

const (
	// Out means that the region may lack commits. It is also the state of a region that the roster does not list.
	Out State = ""
	// Joining means that it has recovered, and is catching up.
	Joining State = "joining"
	// Current means that its journal and the arbiter together have every commit.
	Current State = "current"
)

func (s State) String() string {
	if s == Out {
		return "out"
	}
	return string(s)
}

// Member is a region's entry in the roster.
type Member struct {
	State State `json:"state,omitempty"`
	// Displaced means that its slots were failed over, and have not been failed back.
	Displaced bool `json:"displaced,omitempty"`
	// Failovers counts those since it was last stable. It lengthens the wait before a failback.
	Failovers int `json:"failovers,omitempty"`
	// Relapses is at least 1 once it was put out for serving badly, and rises if that recurs before it is stable.
	// It lengthens the wait before a rejoin.
	Relapses int `json:"relapses,omitempty"`
	// PassedProbes means that it was last put out for a fault that only real calls had shown.
	PassedProbes bool `json:"passed_probes,omitempty"`
	// Covered means that it is not Current, and that the arbiter has every decision and account definition that it lacks.
	// Only a Current region becomes Covered. That lasts through its recovery, and ends before a step replaces any of its data.
	Covered bool `json:"covered,omitempty"`
	// Trimmed means that it is Out and not Covered, and that decisions are removed without it.
	Trimmed bool `json:"trimmed,omitempty"`
	// LeftMillis is the Unix time at which it was last Current, or 0 if it is.
	LeftMillis int64 `json:"left_ms,omitempty"`
	// Why says why it was put out, until it is Current. Only status reads it.
	Why string `json:"why,omitempty"`
}

// Roster is stored as JSON, and changes only by comparison with its revision. It is never changed in place.
type Roster struct {
	Phase   Phase             `json:"phase,omitempty"`
	Regions map[string]Member `json:"regions,omitempty"`
	// Checkpoints means that every coordinator has Report.Checkpoints. An older one drops it when it writes the roster.
	Checkpoints bool `json:"checkpoints,omitempty"`
}

// in returns the entry for another state than Out.
func (m Member) in(state State) Member {
	m.State = state
	m.Trimmed = false
	if state == Current {
		m.Covered = false
		m.LeftMillis = 0
		m.Why = ""
	}
	return m
}

func (r Roster) with(region string, m Member) *Roster {
	changed := Roster{Phase: r.Phase, Checkpoints: r.Checkpoints, Regions: map[string]Member{}}
	maps.Copy(changed.Regions, r.Regions)
	changed.Regions[region] = m
	return &changed
}

// PutOut returns the roster in which a region is out. It is covered if it was current, or was covered already.
func (r Roster) PutOut(region, why string, ownsSlots bool, nowMillis int64) *Roster {
	m := r.Regions[region]
	m.Covered = m.Covered || m.State == Current
	m.LeftMillis = cmp.Or(m.LeftMillis, nowMillis)
	m.Why = why
	m.State = Out
	if ownsSlots {
		m.Displaced = true
		m.Failovers++
	}
	return r.with(region, m)
}

// Forgive returns the roster in which a region's earlier failures no longer lengthen its waits.
func (r Roster) Forgive(region string) *Roster {
	m := r.Regions[region]
	m.Failovers = min(m.Failovers, 1)
	m.Relapses = 0
	return r.with(region, m)
}

// Uncover returns the roster in which a region can no longer be promoted. It must be stored before any of the region's data is replaced.
func (r Roster) Uncover(region string) *Roster {
	m := r.Regions[region]
	m.Covered = false
	return r.with(region, m)
}

// IsOut reports whether account definitions may be acknowledged without a region.
func (r Roster) IsOut(region string) bool { return r.Phase == On && r.Regions[region].State == Out }

// AnyCovered reports whether account definitions must be kept in the arbiter.
func (r Roster) AnyCovered() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(r.Regions)), func(m Member) bool { return m.Covered })
}

// NotCurrent returns those of some regions that are out or joining. The others have every commit without them.
func (r Roster) NotCurrent(regions []string) []string {
	return slices.DeleteFunc(slices.Clone(regions), func(name string) bool { return r.Phase != On || r.Regions[name].State == Current })
}

// MayRemove reports whether a region may remove decisions from the arbiter. members are all regions of the deployment.
func (r Roster) MayRemove(region string, members []string) bool {
	isAwaited := func(name string) bool { return r.IsOut(name) && !r.Regions[name].Trimmed }
	return !r.IsOut(region) && !slices.ContainsFunc(members, isAwaited)
}

// CheckTakeover fails unless a failover would lose nothing. Any slot can debit any account, so all of them must be strict.
func (r Roster) CheckTakeover(from, to string, owners *slot.Map) error {
	switch {
	case r.Phase != On || !AllStrict(owners):
		return errors.New("the deployment is not protected, so a region may have commits that the arbiter lacks")
	case r.Regions[to].State != Current:
		return fmt.Errorf("region %s is %s, so it may lack commits", to, r.Regions[to].State)
	case !r.IsOut(from):
		return fmt.Errorf("region %s is %s", from, r.Regions[from].State)
	}
	return nil
}

// AllStrict reports whether every slot is strict.
func AllStrict(owners *slot.Map) bool {
	return !slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return !o.Strict })
}

// AnyStrict reports whether some slot is strict.
func AnyStrict(owners *slot.Map) bool {
	return slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Strict })
}

// EpochSum identifies the epochs of all slots, because none of them ever falls.
func EpochSum(owners *slot.Map) (sum uint64) {
	for n := range owners {
		sum += uint64(owners[n].Epoch)
	}
	return sum
}
