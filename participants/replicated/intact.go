package replicated

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file checks for a whole batch that its accounts have lost no entry. A call that finds no entry of its own must know that,
// and after a failover nearly every call is such a one. Calls change a record and its entries together, so the result stays true.

// checkCalls is markIntact for the calls that have not failed yet.
func (b *batch) checkCalls(ctx context.Context, calls []wholebatch.Call, wanted []entry, results []error) error {
	var ending []entry
	mayRepeat := map[string]bool{}
	for i, call := range calls {
		id := wanted[i].Account
		isFirstTry := call.Op == barrier.OpTry && !call.Repair && !wanted[i].mayRepeat
		if results[i] != nil || isFirstTry || b.wasReplaced(call.Call, wanted[i].key()) {
			wanted[i].mayRepeat = false
			continue
		}
		ending = append(ending, wanted[i])
		if _, known := mayRepeat[id]; wanted[i].mayRepeat {
			mayRepeat[id] = true
		} else if call.Apply && !known {
			var err error
			if mayRepeat[id], _, err = b.store.barrier.IsHomeFor(ctx, b.tx, call.Call, barrier.SlotOf(id)); err != nil {
				return err
			}
		}
	}
	if err := b.findLosses(ctx, wanted, results); err != nil {
		return err
	}
	return b.markIntact(ctx, ending, mayRepeat)
}

// markIntact checks the accounts of calls that end a branch. mayRepeat marks those whose postings an apply would check.
func (b *batch) markIntact(ctx context.Context, ending []entry, mayRepeat map[string]bool) error {
	holds, postings := map[string]int64{}, map[string]int64{}
	for _, e := range ending {
		a := b.accounts[e.Account]
		_, found := b.entries[e.key()]
		if found && !e.mayRepeat || b.failures[e.Account] != nil {
			continue
		}
		if !found {
			holds[a.id] = a.Pending
		}
		if mayRepeat[a.id] && a.isSmall() {
			postings[a.id] = a.Posted - a.Folded
		}
	}
	b.clearKnownNew(ending, postings)
	if err := b.subtractEntries(ctx, pending, holds); err != nil {
		return err
	}
	if err := b.subtractEntries(ctx, posted, postings); err != nil {
		return err
	}
	for id, gap := range holds {
		b.accounts[id].holdsIntact = gap == 0
	}
	for id, gap := range postings {
		b.accounts[id].postingsIntact = gap == 0
	}
	return nil
}

// subtractEntries subtracts the fingerprints of the undamaged entries in a state from each account's sum, unless that is 0.
func (b *batch) subtractEntries(ctx context.Context, state string, sums map[string]int64) error {
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(sums)), func(id string) bool { return sums[id] == 0 })
	query := b.store.selectEntries() + "AND " + b.store.accountState(state) + " AND account " + bulk.Keys
	read := map[string][]int64{}
	err := bulk.Select(ctx, b.tx, b.store.entryTable, query, []any{b.store.name, state}, ids, scanEntries(func(e entry) {
		if _, wanted := sums[e.Account]; wanted && !e.damaged {
			fingerprint := e.fingerprint()
			sums[e.Account] -= fingerprint
			if state == posted && b.accounts[e.Account].isQuickToCheck() {
				read[e.Account] = append(read[e.Account], fingerprint)
			}
		}
	}))
	if err != nil {
		return fmt.Errorf("read the %s entries of %d accounts: %w", state, len(ids), err)
	}
	for id, known := range read {
		b.store.smallSets.put(id, known)
	}
	return nil
}
