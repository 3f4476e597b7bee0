package history

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// This file gives a database that is being recovered every posting of another region's. Its slots may be homes or replicas.
//
// The source keeps serving, and may compact a posting at any time: closing an account does so at once. Only the account's state
// can then bring that posting, and only its outcome keeps replication from bringing it again. The target must end with both or
// neither, because an outcome alone loses the posting, and a state alone doubles it. That holds because:
//  1. No state is taken before all outcomes were copied once. From then on, each page brings the outcomes of its own compacted
//     postings, and a state comes with a last page. The target therefore has the entry or the outcome of each posting in that state.
//  2. Each slot is compared after the last outcome that was copied for it. An account that lacks that posting differs, and gets a state.
//  3. An interrupted copy continues only from the same source. Another one, or a journal, could not supply those states.
//  4. A target that closes an account compacts its postings too, and the source's state may lack one of those. Such a slot is
//     compared again once the source has applied all that the target has.

// errLacksOutcomes ends a comparison that has met a compacted posting before the outcomes were copied.
var errLacksOutcomes = errors.New("the outcomes are not copied yet")

// InterruptedSource returns the mark of the only source from which a database's recovery can continue, or 0 for any.
func InterruptedSource(ctx context.Context, target Endpoint) (SourceMark, error) {
	answer, err := Ask[Outcomes](ctx, target, DoWriteOutcomes, Outcomes{})
	return answer.Source, err
}

// Restore returns the accounts that could not be completed, with the causes. It has blocked them.
// The source must have applied every transaction that the target has acknowledged.
func (c CatchUp) Restore(ctx context.Context, slots []int, progress func(string)) (blocked map[string]Difference, err error) {
	interrupted, err := InterruptedSource(ctx, c.Target)
	if err != nil {
		return nil, err
	}
	if interrupted != 0 && interrupted != MarkOf(c.SourceRegion) {
		return nil, fmt.Errorf("%w: the database has a part of another region's history than that of %s", ErrRefused, c.SourceRegion)
	}
	r := restoration{CatchUp: c, progress: progress, blocked: map[string]Difference{}, rounds: map[string]int{}}
	if err = r.run(ctx, slots); err == nil && (interrupted != 0 || r.hasOutcomes) {
		_, err = Ask[struct{}](ctx, c.Target, DoWriteOutcomes, Outcomes{IsComplete: true})
	}
	return r.blocked, err
}

func (r *restoration) run(ctx context.Context, slots []int) (err error) {
	differing := slots
	for _, window := range []int64{narrowWindow, narrowWindow, wideWindow, wholeWindow} {
		if differing, err = r.copySlots(ctx, Read{Slots: differing, Window: window, Rewind: true}); err != nil || len(differing) == 0 {
			return err
		}
	}
	if err := r.completeSlots(ctx, differing); !errors.Is(err, errLacksOutcomes) {
		return err
	}
	if err := r.copyOutcomes(ctx); err != nil {
		return err
	}
	for {
		if differing, err = r.copySlots(ctx, Read{Slots: slots, Window: wholeWindow}); err != nil {
			return err
		}
		r.withClosed = map[int]bool{}
		if err := r.completeSlots(ctx, differing); err != nil || len(r.withClosed) == 0 || r.AwaitSource == nil {
			return err
		}
		if err := r.AwaitSource(ctx); err != nil {
			return err
		}
		slots = slices.Sorted(maps.Keys(r.withClosed))
	}
}

// restoration completes the accounts that differ after all postings were copied.
type restoration struct {
	CatchUp
	progress func(string)
	blocked  map[string]Difference
	// hasOutcomes means that the source's outcomes were copied.
	hasOutcomes bool
	// pages counts those of copySlots, and pagesWithOutcomes all that have brought further outcomes.
	pages, pagesWithOutcomes int
	// withClosed has the slots in which a closed account may have got its state.
	withClosed map[int]bool
	// rounds counts how often each account has asked for another comparison of its slot.
	rounds map[string]int
	// isBehind means that the last comparison has needed several pages of the postings since the last copy.
	isBehind bool
}

// copySlots returns the slots that differ.
func (r *restoration) copySlots(ctx context.Context, read Read) ([]int, error) {
	return r.copyPages(ctx, read, Write{}, func(_ Page, outcomes Outcomes) error {
		r.pages++ // A page's cursor can stay at one barrier row, which would look like a hang.
		r.progress(fmt.Sprintf("copying page %d of the postings of %s", r.pages, r.SourceRegion))
		return r.writePageOutcomes(ctx, outcomes)
	})
}

func (r *restoration) writePageOutcomes(ctx context.Context, outcomes Outcomes) error {
	if !r.hasOutcomes || len(outcomes.Branches) == 0 {
		return nil
	}
	r.pagesWithOutcomes++
	return r.writeOutcomes(ctx, outcomes)
}

func (r *restoration) writeOutcomes(ctx context.Context, outcomes Outcomes) error {
	outcomes.Source = MarkOf(r.SourceRegion)
	_, err := Ask[struct{}](ctx, r.Target, DoWriteOutcomes, outcomes)
	return err
}

func (r *restoration) completeSlots(ctx context.Context, slots []int) (err error) {
	for len(slots) > 0 {
		slot := slots[0]
		r.progress(fmt.Sprintf("comparing the accounts of slot %d with %s", slot, r.SourceRegion))
		if err := r.completeSlot(ctx, slot); err != nil {
			return fmt.Errorf("slot %d: %w", slot, err)
		}
		if slots = slots[1:]; r.isBehind && len(slots) > 0 { // Otherwise each slot would read all of the new postings again.
			r.isBehind = false
			if slots, err = r.copySlots(ctx, Read{Slots: slots, Window: wholeWindow}); err != nil {
				return err
			}
		}
	}
	return nil
}

// completeSlot compares a slot until a comparison has copied no outcome.
func (r *restoration) completeSlot(ctx context.Context, slot int) error {
	const comparisonsMax = 8 * attempts
	for range comparisonsMax {
		before := r.pagesWithOutcomes
		err := r.eachDifference(ctx, slot, func(ids []string) error { return r.complete(ctx, slot, ids) })
		if err != nil || r.pagesWithOutcomes == before {
			return err
		}
	}
	return fmt.Errorf("%s has closed accounts during each of %d comparisons; repeat the recovery", r.SourceRegion, comparisonsMax)
}

// complete repeats a comparison that a posting in transit may have spoiled. The last attempt blocks the accounts that are left.
func (r *restoration) complete(ctx context.Context, slot int, ids []string) error {
	const lastAttempt = 3 * attempts
	for attempt := 1; len(ids) > 0; attempt++ {
		var last Page
		visit := func(page Page, outcomes Outcomes) error {
			last, r.isBehind = page, r.isBehind || !page.Last
			if isOlderSource := outcomes.Branches == nil; isOlderSource && page.Folded && !r.hasOutcomes && r.Warn != nil {
				r.Warn("the participant in " + r.SourceRegion + " runs an older release, so an account that it closes during this recovery may get other postings here; " +
					"check with lockstep drift verify, and upgrade it and recover again if any differs")
			}
			return r.writePageOutcomes(ctx, outcomes)
		}
		if _, err := r.copyPages(ctx, Read{Slots: []int{slot}, Window: wholeWindow, Accounts: ids}, Write{}, visit); err != nil {
			return err
		}
		if !last.Last {
			return fmt.Errorf("%w: the database is not being recovered", ErrRefused)
		}
		if last.Folded && !r.hasOutcomes {
			return errLacksOutcomes
		}
		mayBeClosed := last.Folded && last.Closed
		if mayBeClosed {
			r.compareAgain(slot, ids)
		}
		if mayBeClosed && attempt == lastAttempt-1 && r.AwaitSource != nil { // The last attempt would block it for a posting in transit.
			if err := r.AwaitSource(ctx); err != nil {
				return err
			}
		}
		differences, err := Ask[map[string]Difference](ctx, r.Target, DoRestore, Restoration{Page: last, Block: attempt >= lastAttempt})
		if err != nil {
			return err
		}
		if attempt >= lastAttempt {
			maps.Copy(r.blocked, differences)
			return nil
		}
		ids = slices.Sorted(maps.Keys(differences))
	}
	return nil
}

// compareAgain puts a slot into the next round. An account that still differs after several rounds is blocked, and needs no further one.
func (r *restoration) compareAgain(slot int, ids []string) {
	if r.withClosed[slot] {
		return
	}
	for _, id := range ids {
		if r.rounds[id]++; r.rounds[id] < attempts {
			r.withClosed[slot] = true
		}
	}
}

func (r *restoration) copyOutcomes(ctx context.Context) error {
	for after, count := "", 0; ; {
		page, err := Ask[Outcomes](ctx, r.Source, DoReadOutcomes, Outcomes{After: after})
		if err != nil {
			return fmt.Errorf("in %s: %w", r.SourceRegion, err)
		}
		if len(page.Branches) == 0 {
			r.hasOutcomes = true
			return nil
		}
		if err := r.writeOutcomes(ctx, page); err != nil {
			return err
		}
		after = page.After
		count += len(page.Branches)
		r.progress(fmt.Sprintf("copied the outcomes of %d compacted transactions from %s", count, r.SourceRegion))
	}
}
