package history

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// This file gives a database that is being recovered every posting of another region's. Its slots may be homes or replicas.

// Restore returns the accounts that could not be completed, with the causes. It has blocked them.
// The source must have applied every transaction that the target has acknowledged.
func (c CatchUp) Restore(ctx context.Context, slots []int, progress func(string)) (blocked map[string]Difference, err error) {
	for _, window := range []int64{narrowWindow, narrowWindow, wideWindow, wholeWindow} {
		slots, err = c.copyPages(ctx, Read{Slots: slots, Window: window, Rewind: true}, Write{}, func(page Page) {
			progress(fmt.Sprintf("copied the postings of %s up to barrier row %d", c.SourceRegion, page.Through.Row))
		})
		if err != nil || len(slots) == 0 {
			return nil, err
		}
	}
	r := restoration{CatchUp: c, progress: progress, blocked: map[string]Difference{}}
	for _, slot := range slots {
		progress(fmt.Sprintf("comparing the accounts of slot %d with %s", slot, c.SourceRegion))
		if err := c.eachDifference(ctx, slot, func(ids []string) error { return r.complete(ctx, slot, ids) }); err != nil {
			return nil, fmt.Errorf("slot %d: %w", slot, err)
		}
	}
	return r.blocked, nil
}

// restoration completes the accounts that differ after all postings were copied.
type restoration struct {
	CatchUp
	progress func(string)
	blocked  map[string]Difference
	// hasOutcomes means that the source's outcomes were copied.
	hasOutcomes bool
}

// complete repeats a comparison that a posting in transit may have spoiled. The last attempt blocks the accounts that are left.
func (r *restoration) complete(ctx context.Context, slot int, ids []string) error {
	const lastAttempt = 3 * attempts
	for attempt := 1; len(ids) > 0; attempt++ {
		var last Page
		if _, err := r.copyPages(ctx, Read{Slots: []int{slot}, Window: wholeWindow, Accounts: ids}, Write{}, func(page Page) { last = page }); err != nil {
			return err
		}
		if !last.Last {
			return fmt.Errorf("%w: the database is not being recovered", ErrRefused)
		}
		if last.Folded && !r.hasOutcomes { // No state is taken before them.
			if err := r.copyOutcomes(ctx); err != nil {
				return err
			}
			continue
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
		if _, err := Ask[struct{}](ctx, r.Target, DoWriteOutcomes, page); err != nil {
			return err
		}
		after = page.After
		count += len(page.Branches)
		r.progress(fmt.Sprintf("copied the outcomes of %d compacted transactions from %s", count, r.SourceRegion))
	}
}
