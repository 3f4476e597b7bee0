package history

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// The windows of postings, in barrier rows: from a few seconds of traffic to about a minute. The first fits into one page.
// Only Restore, and a comparison with an older participant, read everything.
const (
	narrowWindow = 1536
	middleWindow = 8 << 10
	wideWindow   = 64 << 10
	wholeWindow  = math.MaxInt64
)

const (
	// attempts bounds how often a comparison is repeated that a posting in transit may have spoiled.
	attempts   = 4
	retryPause = 50 * time.Millisecond

	// completeWithin ends one attempt after the release. A slot without a receipt then stays unadopted.
	completeWithin = 5 * time.Minute

	termsPerRequest   = 20_000
	recordsPerRequest = 100
)

// CatchUp brings a target's replicas up to date with their home. It can be interrupted, repeated and run concurrently.
//
// Its work is proportional to the branches since its last run, unless a replica differs.
type CatchUp struct {
	SourceRegion   string
	Source, Target Endpoint
	// AwaitSource returns when the source has applied all that the target's region has received. Only Restore needs it,
	// and only if the source has replicas of a third region's accounts.
	AwaitSource func(context.Context) error
	// Warn, unless nil, receives what an operator must check after Restore.
	Warn func(text string)
}

// CopyCancels copies the cancelled branches of many slots in one pass, which shortens later runs.
func (c CatchUp) CopyCancels(ctx context.Context, slots []int) error {
	_, err := c.copy(ctx, Read{Slots: slots}, Write{Rehearse: true})
	return err
}

// Adopted reports whether the target has adopted all of some slots.
func (c CatchUp) Adopted(ctx context.Context, slots []int) (bool, error) {
	replicas, err := Ask[map[int]Cursor](ctx, c.Target, DoCursors, Selection{Source: c.SourceRegion, Slots: slots})
	return err == nil && len(replicas) == 0, err
}

// Prepare runs while the source still serves. It returns ErrRefused if an account could not be used after the handover.
func (c CatchUp) Prepare(ctx context.Context, slots []int) (err error) {
	// A pass that continues from the cursor is short, so a posting in transit is least likely to spoil its comparison.
	rehearsal, rest := Read{Window: narrowWindow, Rewind: true}, Read{Window: wideWindow}
	passes := []Read{rehearsal, rehearsal, {Window: middleWindow, Rewind: true}, rest, rest, {Window: wideWindow, Rewind: true}, rest, rest, rest}
	for _, read := range passes {
		read.Slots = slots
		read.Releasable = true
		if slots, err = c.copy(ctx, read, Write{Rehearse: read.Window == narrowWindow}); err != nil || len(slots) == 0 {
			return err
		}
	}
	for _, slot := range slots {
		if err := c.compare(ctx, slot, false); err != nil {
			return fmt.Errorf("slot %d: %w", slot, err)
		}
	}
	return nil
}

// Complete runs after the source has released the slots, and lets the target adopt them. It blocks the accounts that differ.
func (c CatchUp) Complete(ctx context.Context, slots []int) error {
	return c.CompleteEach(ctx, slots, func([]int) error { return nil })
}

// CompleteEach is Complete, and calls adopt as soon as some slots are ready, so that a slot that differs delays no equal one.
// Payments are paused, so it reads no posting before the wide window. Repair copies those later.
// The exception is a participant that is too old for Repair.
func (c CatchUp) CompleteEach(ctx context.Context, slots []int, adopt func(ready []int) error) error {
	ctx, cancel := context.WithTimeout(ctx, completeWithin)
	defer cancel()
	for _, window := range []int64{narrowWindow, middleWindow, wideWindow} {
		differing, err := c.copy(ctx, Read{Slots: slots, Window: window, Rewind: true}, Write{})
		if err != nil {
			return err
		}
		if ready := slices.DeleteFunc(slices.Clone(slots), func(n int) bool { return slices.Contains(differing, n) }); len(ready) > 0 {
			err = adopt(ready)
		}
		if slots = differing; err != nil || len(slots) == 0 {
			return err
		}
	}
	for _, slot := range slots {
		if err := c.compare(ctx, slot, true); err != nil {
			return fmt.Errorf("slot %d: %w", slot, err)
		}
		if _, err := c.copy(ctx, Read{Slots: []int{slot}, Window: narrowWindow}, Write{Compared: true}); err != nil {
			return err
		}
		if err := adopt([]int{slot}); err != nil {
			return err
		}
	}
	return nil
}

// copy relays pages until the last one, and returns the slots whose digests differ. It skips slots that the target has adopted.
func (c CatchUp) copy(ctx context.Context, read Read, write Write) ([]int, error) {
	return c.copyPages(ctx, read, write, func(Page, Outcomes) error { return nil })
}

// copyPages is copy, and visits each page before it is written.
func (c CatchUp) copyPages(ctx context.Context, read Read, write Write, visit func(Page, Outcomes) error) ([]int, error) {
	cursors, err := Ask[map[int]Cursor](ctx, c.Target, DoCursors, Selection{Source: c.SourceRegion, Slots: read.Slots})
	if err != nil || len(cursors) == 0 {
		return nil, err
	}
	read.Slots = slices.Sorted(maps.Keys(cursors))
	write.Source = c.SourceRegion
	write.Slots = read.Slots
	for _, cursor := range cursors {
		if !slices.Contains(read.After, cursor) {
			read.After = append(read.After, cursor)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for next := c.startRead(ctx, read); ; {
		page, err := next()
		if err != nil {
			return nil, fmt.Errorf("in %s: %w", c.SourceRegion, err)
		}
		if !page.Last {
			read.After, read.Rewind = []Cursor{page.Through}, false
			next = c.startRead(ctx, read)
		}
		outcomes := Outcomes{Branches: page.Outcomes}
		page.Outcomes = nil
		if err := visit(page, outcomes); err != nil {
			return nil, err
		}
		write.Page = page
		differing, err := Ask[[]int](ctx, c.Target, DoWrite, write)
		if err != nil || page.Last {
			return differing, err
		}
	}
}

// startRead returns the function that waits for a page. It reads ahead only in a copy of all postings, which can take minutes.
// Any other page is read as late as possible, so that fewer postings in transit spoil its comparison.
func (c CatchUp) startRead(ctx context.Context, read Read) func() (Page, error) {
	ask := sync.OnceValues(func() (Page, error) { return Ask[Page](ctx, c.Source, DoRead, read) })
	if copiesAll := read.Window >= wideWindow && len(read.Slots) > 1 && !read.Releasable; copiesAll {
		go ask() //nolint:errcheck // The caller gets the result.
	}
	return ask
}

// compare reconciles a slot's differing accounts.
func (c CatchUp) compare(ctx context.Context, slot int, released bool) error {
	r := reconciliation{CatchUp: c, slot: slot, released: released}
	return c.eachDifference(ctx, slot, func(ids []string) error { return r.reconcile(ctx, ids) })
}

// eachDifference finds a slot's differing accounts by bucket. It leaves out those that only the target has.
func (c CatchUp) eachDifference(ctx context.Context, slot int, visit func(ids []string) error) error {
	source, target, err := askBoth[map[int]Bucket](ctx, c, DoBuckets, Selection{Slots: []int{slot}})
	if err != nil {
		return err
	}
	maps.DeleteFunc(source, func(n int, bucket Bucket) bool { return target[n] == bucket })
	for differing := slices.Sorted(maps.Keys(source)); len(differing) > 0; {
		n := 0
		for accounts := 0; n < len(differing) && accounts < termsPerRequest; n++ {
			accounts += source[differing[n]].Accounts
		}
		want, have, err := askBoth[map[string]int64](ctx, c, DoTerms, Selection{Slots: []int{slot}, Buckets: differing[:n]})
		if err != nil {
			return err
		}
		maps.DeleteFunc(want, func(id string, term int64) bool { return have[id] == term })
		for ids := range slices.Chunk(slices.Sorted(maps.Keys(want)), recordsPerRequest) {
			if err := visit(ids); err != nil {
				return err
			}
		}
		differing = differing[n:]
	}
	return nil
}

func askBoth[Answer any](ctx context.Context, c CatchUp, action string, request Selection) (source, target Answer, err error) {
	if source, err = Ask[Answer](ctx, c.Source, action, request); err != nil {
		return source, target, fmt.Errorf("in %s: %w", c.SourceRegion, err)
	}
	target, err = Ask[Answer](ctx, c.Target, action, request)
	return source, target, err
}

// reconciliation is the comparison of one slot.
type reconciliation struct {
	CatchUp
	slot     int
	released bool
	// replayed means that every posting of the slot was copied.
	replayed bool
}

// reconcile gives the target the state of each account that has the same postings. After the release it blocks the others.
func (r *reconciliation) reconcile(ctx context.Context, ids []string) error {
	byAccount, err := r.copiesByAccount(ctx)
	if err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		records, err := Ask[json.RawMessage](ctx, r.Source, DoExport, Selection{Accounts: ids})
		if err != nil {
			return fmt.Errorf("in %s: %w", r.SourceRegion, err)
		}
		// The copy follows the export, so an account that is still behind lacks an older posting.
		if _, err := r.copy(ctx, Read{Slots: []int{r.slot}, Window: wideWindow}, Write{}); err != nil {
			return err
		}
		block := r.released && (byAccount || attempt == attempts) // Without Repair, a block needs an operator.
		differences, err := Ask[map[string]Difference](ctx, r.Target, DoImport, Import{Slot: r.slot, Records: records, Block: block})
		if err != nil || block {
			return err
		}
		maps.DeleteFunc(differences, func(_ string, d Difference) bool { return d.Ahead && !r.released })
		if ids = slices.Sorted(maps.Keys(differences)); len(ids) == 0 {
			return nil
		}
		switch {
		case attempt == attempts:
			return fmt.Errorf("%w: %s", ErrRefused, differences[ids[0]].Cause)
		case attempt == attempts/2 && !byAccount && !r.replayed:
			if _, err := r.copy(ctx, Read{Slots: []int{r.slot}, Window: wholeWindow, Rewind: true}, Write{}); err != nil {
				return fmt.Errorf("copy all postings: %w", err)
			}
			r.replayed = true
		case attempt == attempts/2 && byAccount:
			for _, id := range ids {
				if err := r.copyAccount(ctx, AccountPage{Account: id}); err != nil {
					return fmt.Errorf("%s; copy its postings: %w", differences[id].Cause, err)
				}
			}
		}
		if err := delay.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}
