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
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file keeps a branch from posting twice after all of its rows were deleted. The account's record still has the number of
// its postings and the sum of their fingerprints. Both are compared with the entries under the account's lock.

// findLosses prepares inclusionOf for the calls that may repeat a posting at a large account; markIntact reads the others.
// It defers the calls that must wait for a background read. returnSets must follow.
func (b *batch) findLosses(ctx context.Context, wanted []entry, results []error) error {
	b.sets, b.losses = map[string]*postingSet{}, map[int64]loss{}
	rowless := map[string][]int{}
	for i, e := range wanted {
		if !e.mayRepeat || b.failures[e.Account] != nil {
			continue
		}
		if a := b.accounts[e.Account]; !a.isSmall() && !a.Unverified {
			rowless[a.id] = append(rowless[a.id], i)
		}
	}
	for id, indexes := range rowless {
		asked := fingerprints{}
		for _, i := range indexes {
			asked[wanted[i].fingerprint()] = true
		}
		set, err := b.accounts[id].currentSet(ctx, asked)
		if err != nil {
			return err
		}
		b.sets[id] = set
		for _, i := range indexes {
			fingerprint := wanted[i].fingerprint()
			if !set.covers(fingerprint) {
				results[i] = b.store.deferUntilRead(id)
				continue
			}
			b.losses[fingerprint] = set.lost
			b.store.sets.with(id, func(cached *cachedAccount) { delete(cached.waiting, fingerprint) })
			if set.lost.inclusionOf(fingerprint, false) != excluded { // The entries are about to be restored.
				b.sets[id] = nil
			}
		}
	}
	return nil
}

// returnSets ends the batch's use of its posting sets.
func (b *batch) returnSets() {
	for id, set := range b.sets {
		if set != nil {
			b.store.sets.putBack(id, set)
		}
	}
	b.store.recent.putBack(b.recent)
}

// isSmall reports whether all of the account's entries can be read for each batch.
func (a *account) isSmall() bool { return a.Postings-a.Folds <= a.store.limits.small }

// mayHaveRun reports whether a call without rows must be compared with the account's whole history.
func mayHaveRun(call *barrier.Call, e entry) bool {
	return e.mayRepeat || call.Apply && (call.Repair || call.Resent)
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
	lost, isKnown := a.losses[e.fingerprint()]
	if !isKnown || a.Unverified {
		lost = loss{a.Posted - a.Folded, a.Postings - a.Folds}
		if err := a.eachEntry(ctx, posted, func(e entry) { lost = loss{lost.sum - e.fingerprint(), lost.count - 1} }); err != nil {
			return undecidable, err
		}
	}
	return lost.inclusionOf(e.fingerprint(), a.Unverified), nil
}

func (l loss) inclusionOf(fingerprint int64, isUnverified bool) inclusion {
	switch {
	case l.sum == fingerprint:
		return included
	case l.sum == 0, l.count == 1 && !isUnverified:
		return excluded
	}
	return undecidable
}

// includes reports whether an apply may only write its entry, because the state may include the posting.
// If that is undecidable, no money moves, and the account is unverified: it takes no tries until its entries match its record.
// A delivery writes no entry, and fails.
func (a *account) includes(ctx context.Context, call *barrier.Call, e entry) (bool, error) {
	if a.postingsIntact && !a.Unverified {
		return false, nil
	}
	// A delivery is most likely a new posting. Any other apply may be a repair, which an older release does not mark.
	isDelivery := call.Resent && !e.damaged
	if e.isFirstDelivery && !call.Resent && !e.damaged {
		home, _, err := a.isHome(ctx, call)
		if err != nil {
			return false, err
		}
		isDelivery = !home || !call.Tried() && !a.isSmall()
	}
	if isDelivery && !mayHaveRun(call, e) { // This is the normal path, which must not read the account's history; see repeats.go.
		return false, nil
	}
	found, err := a.inclusionOf(ctx, e)
	if err != nil {
		return false, err
	}
	if found == excluded {
		return false, a.reverify(ctx)
	}
	if found == undecidable && isDelivery { // Its sender repeats and lists it.
		return false, a.lostSeveral()
	}
	wasUnverified := a.Unverified
	if a.Unverified = found == undecidable; a.Unverified && wasUnverified {
		return true, a.postSurplus(ctx, e)
	}
	return true, nil
}

// postingGaps returns account.gap of the postings for the accounts that are about to get another region's postings.
// It must precede the batch's changes. A new posting leaves the gap as it is.
//
// A handover cannot wait for a long history, so the largest accounts may be left out. There, and if several entries are lost, a repeat
// is posted and makes the account differ from its source. The comparison that ends every handover and recovery then blocks it.
func (b *batch) postingGaps(ctx context.Context, copies []entry) (map[string]int64, error) {
	ids := accountsOf(slices.DeleteFunc(slices.Clone(copies), func(e entry) bool {
		here := b.entries[e.key()]
		hasRow := here.State != absent && !here.damaged && !here.folded
		return hasRow || e.State != posted || b.accounts[e.Account] == nil
	}))
	size := func(id string) int64 { return b.accounts[id].Postings - b.accounts[id].Folds }
	gaps := map[string]int64{}
	for _, id := range slices.SortedFunc(slices.Values(ids), func(x, y string) int { return cmp.Compare(size(x), size(y)) }) {
		if b.entriesRead+size(id) > b.store.limits.inCall {
			break
		}
		b.entriesRead += size(id)
		gaps[id] = b.accounts[id].Posted - b.accounts[id].Folded
	}
	return gaps, b.subtractEntries(ctx, posted, gaps)
}

// postAbsentCopy posts another region's entry that has no row here. If the state includes it, only the row is restored.
func (a *account) postAbsentCopy(e entry, gap int64) error {
	if gap == e.fingerprint() {
		a.putEntry(e, posted)
		return nil
	}
	return a.move(e, posted)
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

// reverify lets an unverified account resume if nothing of it is lost or in doubt any more.
func (a *account) reverify(ctx context.Context) error {
	if !a.Unverified {
		return nil
	}
	gap, err := a.gap(ctx, posted)
	if err != nil || gap != 0 {
		return err
	}
	if isInDoubt, err := a.holdsCompactedBranch(ctx); err != nil || isInDoubt {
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

// restoreForHold restores the lost entry of a branch that is tried again, or whose hold is being recreated. A second hold would stay
// forever, or be posted a second time. The branch may be undecided, so an undecidable case gets no entry, and fails.
func (a *account) restoreForHold(ctx context.Context, call *barrier.Call, e entry) (restored bool, _ error) {
	if !mayHaveRun(call, e) {
		return false, nil
	}
	switch held, err := a.find(ctx, e); {
	case err != nil:
		return false, err
	case held.State == pending:
		a.putEntry(e, pending)
		return true, nil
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

// restoreOverHold releases a hold in place of posting want, if the state already includes want. The hold's row becomes the lost entry.
func (a *account) restoreOverHold(ctx context.Context, call *barrier.Call, hold, want entry) (restored bool, _ error) {
	if !want.mayRepeat || hold.State != pending || hold.Account != want.Account {
		return false, nil
	}
	switch found, err := a.inclusionOf(ctx, want); {
	case err != nil:
		return false, err
	case found == excluded:
		return false, a.requireFirstHold(ctx, call, want)
	case found == undecidable:
		return false, a.lostSeveral()
	}
	// The row may be an old version of the lost entry, whose hold the state no longer has.
	if err := a.verifyEntries(ctx, pending); err != nil {
		return false, err
	}
	if err := a.transition(hold, pending, voided); err != nil {
		return false, err
	}
	want.State, want.hold = pending, hold.hold
	a.Unverified = false
	a.putEntry(want, posted)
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
