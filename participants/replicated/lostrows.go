package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file keeps a branch from posting twice after all of its rows were deleted. The account's record still has the number of
// its postings and the sum of their fingerprints. Both are compared with the entries under the account's lock.

const (
	// maxCheckedPostings bounds the entries that an ordinary apply reads.
	maxCheckedPostings = 100
	// maxCountedPostings bounds the index entries that a resent call counts, so that replication cannot time out forever.
	maxCountedPostings = 1_000_000
)

// markMiscounted counts the posted entries of each large account for which a resent call has found no row. markIntact reads those of the others.
func (b *batch) markMiscounted(ctx context.Context, calls []wholebatch.Call, wanted []entry, results []error) error {
	lacking := map[string]int64{}
	for i, call := range calls {
		e := wanted[i]
		if _, found := b.entries[e.key()]; !call.Resent || found || results[i] != nil || b.failures[e.Account] != nil || b.wasReplaced(call.Call, e.key()) {
			continue
		}
		if a := b.accounts[e.Account]; !a.isSmall() && a.Postings-a.Folds <= maxCountedPostings {
			lacking[a.id] = a.Postings - a.Folds
		}
	}
	query := "SELECT account, count(*) FROM lockstep_entry WHERE " + b.store.ownRows() + " AND state = ? AND account " + bulk.Keys + " GROUP BY account"
	err := bulk.Select(ctx, b.tx, b.store.entryTable, query, []any{b.store.name, posted}, slices.Collect(maps.Keys(lacking)), func(rows *sql.Rows) error {
		var id string
		var count int64
		err := rows.Scan(&id, &count)
		if _, asked := lacking[id]; asked {
			lacking[id] -= count
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("count the entries of %d accounts: %w", len(lacking), err)
	}
	for id, n := range lacking {
		b.accounts[id].miscounted = n != 0
	}
	return nil
}

// isSmall reports whether all of the account's entries can be read for each batch.
func (a *account) isSmall() bool { return a.Postings-a.Folds <= maxCheckedPostings }

// mayHaveRun reports whether a call without rows must be compared with the account's whole history.
func (a *account) mayHaveRun(call *barrier.Call) bool {
	return call.Apply && (call.Repair || call.Resent && (a.isSmall() && !a.postingsIntact || a.miscounted || a.Unverified))
}

// inclusion says whether an account's state includes a posting that has no entry.
type inclusion int

const (
	excluded inclusion = iota
	included
	// undecidable means that several entries are lost. Only restoring the last one proves that the state included all of them.
	undecidable
)

func (a *account) inclusionOf(ctx context.Context, e entry) (inclusion, error) {
	if a.postingsIntact {
		return excluded, nil
	}
	gap, lost := a.Posted-a.Folded, a.Postings-a.Folds
	switch err := a.eachEntry(ctx, posted, func(e entry) { gap, lost = gap-e.fingerprint(), lost-1 }); {
	case err != nil:
		return undecidable, err
	case gap == e.fingerprint():
		return included, nil
	case gap == 0, lost == 1 && !a.Unverified:
		return excluded, nil
	}
	return undecidable, nil
}

// includes reports whether an apply may only write its entry, because the state may include the posting.
// If that is undecidable, no money moves, and the account is unverified: it takes no tries until its entries match its record.
// A resent call writes no entry, and fails.
func (a *account) includes(ctx context.Context, call *barrier.Call, e entry) (bool, error) {
	if a.postingsIntact && !a.Unverified {
		return false, nil
	}
	if !call.Restore && !e.damaged && !a.mayHaveRun(call) {
		// This is the normal path at a replica, which must not read the account's history. Its home can repair it.
		if home, _, err := a.isHome(ctx, call); err != nil || !home {
			return false, err
		}
		// It is also the normal path after a promotion.
		if !call.Tried() && !a.isSmall() {
			return false, nil
		}
	}
	found, err := a.inclusionOf(ctx, e)
	if err != nil {
		return false, err
	}
	if found == excluded {
		return false, a.reverify(ctx)
	}
	if found == undecidable && call.Resent && !e.damaged { // Most such calls are new postings. Their sender repeats and lists them.
		return false, a.lostSeveral()
	}
	wasUnverified := a.Unverified
	if a.Unverified = found == undecidable; a.Unverified && wasUnverified {
		return true, a.postSurplus(ctx, e)
	}
	return true, nil
}

func (a *account) lostSeveral() error {
	return a.unproven(fmt.Errorf("the set of posted entries of account %q %w", a.id, errDamaged), nil)
}

// unproven returns an error that also makes the account unverified. note may store why, in the same transaction.
func (a *account) unproven(cause error, note func(context.Context, *sql.Tx) error) error {
	s, id := a.store, a.id
	stop := func(ctx context.Context, tx *sql.Tx) error {
		err := s.update(ctx, tx, id, func(locked *account) error {
			locked.Unverified = true
			return nil
		})
		if err == nil && note != nil {
			err = note(ctx, tx)
		}
		if err != nil {
			return fmt.Errorf("stop account %q: %w", id, err)
		}
		return nil
	}
	return wholebatch.UnprovenError{Cause: cause, StopAccount: func(ctx context.Context) error { return s.barrier.Fenced(ctx, nil, nil, stop) }}
}

// reverify lets an unverified account resume if nothing of it is lost any more.
func (a *account) reverify(ctx context.Context) error {
	if !a.Unverified {
		return nil
	}
	gap, err := a.gap(ctx, posted)
	if err != nil || gap != 0 {
		return err
	}
	a.Unverified, err = a.mayLackOutcomes(ctx)
	return err
}

// maxSurplusCandidates bounds the newest entries among which postSurplus tries every combination.
const maxSurplusCandidates = 16

// postSurplus ends the doubt about entries that were written without their money, and prove to be new postings.
// Once every lost entry is restored, the entries exceed the record by exactly those. restored is about to be written.
func (a *account) postSurplus(ctx context.Context, restored entry) error {
	sum, count := restored.fingerprint()-(a.Posted-a.Folded), 1-(a.Postings-a.Folds)
	var newest []entry
	err := a.eachEntry(ctx, posted, func(e entry) {
		sum, count = sum+e.fingerprint(), count+1
		at, _ := slices.BinarySearchFunc(newest, e, func(x, y entry) int { return cmp.Compare(y.changedMillis, x.changedMillis) })
		newest = slices.Insert(newest, at, e)
		newest = newest[:min(len(newest), maxSurplusCandidates)]
	})
	if err != nil || count <= 0 {
		return err
	}
	for _, e := range subsetWithSum(newest, int(count), sum) {
		if err := a.transition(e, absent, posted); err != nil {
			return err
		}
		a.Unverified = false
	}
	return nil
}

// subsetWithSum returns count entries whose fingerprints have a sum, or nil. count must be positive.
func subsetWithSum(entries []entry, count int, sum int64) []entry {
	for i, e := range entries {
		rest := sum - e.fingerprint()
		if count == 1 && rest == 0 {
			return []entry{e}
		}
		if count > 1 {
			if others := subsetWithSum(entries[i+1:], count-1, rest); others != nil {
				return append(others, e)
			}
		}
	}
	return nil
}

// restoreForHold restores the lost entry of a branch whose hold is being recreated. A second hold would stay forever, or be posted
// a second time. The branch may be undecided, so an undecidable case gets no entry, and fails.
func (a *account) restoreForHold(ctx context.Context, call *barrier.Call, e entry) (restored bool, _ error) {
	if !call.Apply || !call.Repair && !call.Resent {
		return false, nil
	}
	switch held, err := a.find(ctx, e); {
	case err != nil:
		return false, err
	case held.State == pending:
		a.putEntry(e, pending)
		return true, nil
	case !a.mayHaveRun(call):
		return false, nil
	}
	switch found, err := a.inclusionOf(ctx, e); {
	case err != nil, found == excluded:
		return false, err
	case found == undecidable:
		return false, a.lostSeveral()
	}
	a.Unverified, e.hold = false, outcome.Unmarked
	a.putEntry(e, posted)
	return true, nil
}

// VisitUnverified serves package branch. It visits the posted branches whose accounts are unverified.
func (s *store) VisitUnverified(ctx context.Context, keys []barrier.BranchKey, visit func(index int)) (err error) {
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return fmt.Errorf("begin to read the accounts of %d branches: %w", len(keys), err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	accountOf := map[barrier.BranchKey]string{}
	err = s.readEntries(ctx, tx, keys, func(e entry) {
		if e.State == posted && !e.damaged {
			accountOf[e.key()] = e.Account
		}
	})
	if err != nil {
		return fmt.Errorf("read the entries of %d branches: %w", len(keys), err)
	}
	records, err := s.readRecords(ctx, tx, slices.Compact(slices.Sorted(maps.Values(accountOf))), "")
	if err != nil {
		return err
	}
	unverified := map[string]bool{}
	for id, stored := range records {
		if unverified[id], err = s.isUnverified(ctx, tx, id, stored); err != nil {
			return err
		}
	}
	for i, k := range keys {
		if id, isPosted := accountOf[k]; isPosted && unverified[id] {
			visit(i)
		}
	}
	return nil
}

// isUnverified checks the entries again, because an operator may have restored them.
func (s *store) isUnverified(ctx context.Context, tx *sql.Tx, id string, stored storedRecord) (bool, error) {
	if stored.err != nil || !stored.Unverified {
		return false, nil
	}
	a := s.detached(tx, id, stored.record)
	err := a.reverify(ctx)
	return a.Unverified, err
}
