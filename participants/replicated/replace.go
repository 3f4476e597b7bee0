package replicated

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/region/format"
)

// This file writes format 4, in which entries and outcomes replace barrier rows. barrier/replace.go has the argument.
//
// Each branch says by itself whether its rows are replaced, and every process reads both forms. A process that has not learned of
// the switch only writes more rows. A hold that began without a mark ends with all of its rows.

// startReplacing switches the database to format 4. Older releases would not find the replaced rows.
func (s *store) startReplacing(ctx context.Context) error {
	if err := s.raiseFormat(ctx, format.ReplacingReplicated); err != nil {
		return err
	}
	s.replacing.Store(true)
	return nil
}

// readFormat notices a switch that another process has made. The marker is shared by all participants in the database.
// One that keeps no digests is never compacted, so it does not follow.
func (s *store) readFormat(ctx context.Context) error {
	if s.history == nil || s.replacing.Load() {
		return nil
	}
	if switched, err := s.marker().Has(ctx, format.ReplacingReplicated); err != nil || !switched {
		return err
	}
	digests, err := s.readDigests(ctx, barrier.Reading(s.barrier.DB()), []int{0}) // That slot is counted first.
	if digests[0].counts > 0 {
		s.replacing.Store(true)
	}
	return err
}

// ReplacesRows implements wholebatch.Runner.
func (s *store) ReplacesRows() bool { return s.replacing.Load() }

// holdMark returns the mark of the hold that a try writes.
func holdMark(call *barrier.Call) outcome.Hold {
	switch {
	case !call.Replaceable:
		return outcome.Unmarked
	case call.Global:
		return outcome.GlobalHold
	}
	return outcome.RegionalHold
}

// dropFalseOutcomes makes the batch ignore each line whose posting the account does not have, so that a line which was
// added by SQL skips no check and no posting. It reads an account's history only if a line has no posted entry.
func (b *batch) dropFalseOutcomes(ctx context.Context, wanted []entry) error {
	for _, want := range wanted {
		k, stored, a := outcome.Key(want.key()), b.entries[want.key()], b.accounts[want.Account]
		if b.outcomes[k].Posted == "" || stored.State == posted || stored.damaged || a == nil || b.failures[a.id] != nil {
			continue
		}
		gap, err := a.gap(ctx, posted)
		if err != nil {
			return err
		}
		if gap == 0 {
			delete(b.outcomes, k)
		}
	}
	return nil
}

// wasReplaced reports whether the barrier would have stopped a call if it still had the branch's rows.
// A repair is meant to run behind those rows.
func (b *batch) wasReplaced(call *barrier.Call, k barrier.BranchKey) bool {
	o := b.outcomes[outcome.Key(k)]
	if call.Restore || o.Posted == "" || mutant.On(mutant.RepeatIgnoresOutcome) && b.entries[k].State == absent {
		return false
	}
	return o.ReplacesRows() || !b.entries[k].folded // A recovery copies the outcomes of compacted branches before it compacts their entries.
}

// noteEnd follows a confirm or cancel that has succeeded. before is the branch's entry as the batch has loaded it.
func (b *batch) noteEnd(call *barrier.Call, before, want entry) {
	k, hadEntry := want.key(), before.State != absent && !before.damaged
	confirms := call.Op == barrier.OpConfirm && !call.Restore
	switch {
	case confirms && hadEntry && before.hold != outcome.Unmarked:
		b.replacing[k] = before.hold.Posted()
	case !call.Replaceable || hadEntry:
	case confirms && !call.Tried() && !before.damaged:
		b.replacing[k] = outcome.Applied
	default: // A lost entry may have been a marked hold.
		b.endedHolds[k] = want
	}
}

// reportReplacements tells the barrier which rows the calls no longer need. It must precede the batch's write.
func (b *batch) reportReplacements(tasks []*task) {
	for _, t := range tasks {
		call, k, a := t.Call, t.want.key(), b.accounts[t.want.Account]
		switch _, posts := b.replacing[k]; {
		case call.Op == barrier.OpTry && b.entries[k].hold != outcome.Unmarked:
			call.Replacement = barrier.SlotReplaced
		case a != nil && a.Closed: // The write may compact the entry, and then restores its rows.
			call.Replacement = barrier.NotReplaced
			delete(b.replacing, k)
		case posts:
			call.Replacement = barrier.Replaced
		case b.wasReplaced(call.Call, k):
			call.Replacement = barrier.ReplacedBefore
		default:
			call.Replacement = barrier.NotReplaced
		}
	}
}

// writeReplacements writes the outcomes that replace rows, and the slots of the marked holds that have ended without one.
func (b *batch) writeReplacements(ctx context.Context) error {
	lines := map[string]string{}
	for _, k := range slices.SortedFunc(maps.Keys(b.replacing), compareKeys) {
		lines[b.store.hashID(k.Gid)] += b.replacing[k].Line(k.Branch)
		delete(b.endedHolds, k)
	}
	if len(lines) > 0 {
		if err := b.store.appendOutcomes(ctx, b.tx, lines); err != nil {
			return err
		}
	}
	var slots []barrier.BranchSlot
	for _, k := range slices.SortedFunc(maps.Keys(b.endedHolds), compareKeys) {
		slots = append(slots, b.endedHolds[k].slot())
	}
	if err := b.store.barrier.RecordSlots(ctx, b.tx, slots); err != nil {
		return fmt.Errorf("record the slots of %d ended holds: %w", len(slots), err)
	}
	return nil
}

func (e entry) slot() barrier.BranchSlot {
	return barrier.BranchSlot{BranchKey: e.key(), Account: e.Account, Global: e.hold == outcome.GlobalHold}
}
