package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// batch is the work on some accounts within one local transaction. It locks and reads them once, changes them in memory, and
// writes each table once. A single call is a batch of one.
//
// The result equals that of running the calls one by one, because:
//  1. An existing account's record is locked before its row and entries are read, and every writer takes that lock first.
//  2. A new account has no record to lock. If another transaction creates it meanwhile, the insert of its record fails,
//     and nothing of the batch is committed.
//  3. A call works on a copy of its account, and puts its entry last. A call that fails has therefore changed nothing.
//  4. A read of an account's entries first writes those that the batch has put.
type batch struct {
	store *store
	tx    *sql.Tx
	// accounts are the loaded accounts. failures has the cause for each account that could not be loaded.
	accounts map[string]*account
	failures map[string]error
	// entries has the entries that were loaded or put. unwritten has the keys of those that are not in the table yet, and
	// whether each replaces a row.
	entries   map[barrier.BranchKey]entry
	unwritten map[barrier.BranchKey]bool
	// folding has the entries that the batch compacts.
	folding []entry
	// expired means that their retention period has passed.
	expired bool
	// outcomes are those of the calls that have found no hold. replacing has the outcomes that the batch adds, and endedHolds the
	// branches that need a row in lockstep_touched otherwise; see replace.go.
	outcomes   map[outcome.Key]outcome.Outcome
	replacing  map[barrier.BranchKey]outcome.Mark
	endedHolds map[barrier.BranchKey]entry
	// incomplete marks the accounts that Table.RequireComplete forbids using.
	incomplete map[string]bool
	values     values
	// rejected has the cause for each row that write has left out, wholly or in part.
	rejected map[string]error
	// probablyNew has the accounts for which haveEntries was announced.
	probablyNew []string
	// deferWrites lets a later statement report a failed write. A call that isAlone gets that error itself, and so learns of a locked row.
	deferWrites, isAlone bool
	// compacted has the answers that isAnyCompacted has read.
	compacted map[barrier.BranchKey]bool
	// groups has the tallies of lockstep_outcome and the compaction's cutoff, or is nil if they were not read.
	groups tallies
	// sets are taken from the store's cache. losses has the accounts whose posted entries the batch has read under its lock.
	sets   map[string]*postingSet
	losses map[string]repeat.Loss
	// entriesRead counts the rows that the batch has read of large accounts and groups.
	entriesRead int64
	// nowMillis is when the first entry was put. All entries get that time, because equal times take little space in an index.
	nowMillis int64
}

func (s *store) newBatch(tx *sql.Tx) *batch {
	b := &batch{store: s, tx: tx, accounts: map[string]*account{}, failures: map[string]error{},
		entries: map[barrier.BranchKey]entry{}, unwritten: map[barrier.BranchKey]bool{},
		replacing: map[barrier.BranchKey]outcome.Mark{}, endedHolds: map[barrier.BranchKey]entry{},
		sets: map[string]*postingSet{}, losses: map[string]repeat.Loss{}}
	if s.reuseValues {
		b.values = values{}
	}
	return b
}

// Runs implements wholebatch.Runner.
func (s *store) Runs(branch string) bool {
	_, err := s.handler(branch)
	return err == nil
}

// task is one call of a batch.
type task struct {
	wholebatch.Call
	// delivery is unused for a cancel.
	delivery repeat.Delivery
	// want is the entry that the call describes.
	want entry
	// inquiry is nil for a cancel, and for a call whose account is unusable.
	inquiry *inquiry
	result  error
}

// isAnswered reports whether the verdict on a try or a posting needs nothing of its account.
func (t *task) isAnswered(hasOutcome bool) bool {
	return repeat.Decide(t.delivery, repeat.Facts{HasOutcome: hasOutcome}) == repeat.AlreadyAnswered
}

// RunBatch implements wholebatch.Runner.
func (s *store) RunBatch(ctx context.Context, tx *sql.Tx, calls []wholebatch.Call) ([]error, error) {
	tasks := make([]*task, len(calls))
	for i, call := range calls {
		tasks[i] = &task{Call: call, delivery: repeat.Of(call.Call)}
	}
	running, err := s.withoutEchoes(ctx, tx, tasks)
	if err == nil {
		err = s.runLocked(ctx, tx, running)
	}
	results := make([]error, len(tasks))
	for i, t := range tasks {
		results[i] = t.result
	}
	return results, err
}

func (s *store) runLocked(ctx context.Context, tx *sql.Tx, tasks []*task) error {
	b := s.newBatch(tx)
	defer b.returnSets()
	var wanted []entry
	var firstCalls []barrier.BranchKey
	for _, t := range tasks {
		if t.want, t.result = b.entryOf(t); t.result == nil {
			wanted = append(wanted, t.want)
			if t.Op == barrier.OpTry || t.Apply {
				firstCalls = append(firstCalls, t.want.key())
			}
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	ids := accountsOf(wanted)

	return s.limitLockWaits(ctx, tx, ids, tasks[0].Restore, func() error {
		if err := b.loadForCalls(ctx, ids, keysOf(wanted), firstCalls); err != nil {
			return err
		}
		if err := b.dropFalseOutcomes(ctx, wanted); err != nil {
			return err
		}
		if err := b.openInquiries(ctx, tasks); err != nil {
			return err
		}
		// Tries run last, so that they see the holds that the batch releases and the postings that end a block.
		for _, tries := range []bool{false, true} {
			for _, t := range tasks {
				if t.result == nil && (t.Op == barrier.OpTry) == tries {
					t.result = b.run(ctx, t)
				}
				if failure, ok := errors.AsType[databaseError](t.result); ok {
					return failure
				}
			}
		}
		b.reportReplacements(tasks)
		b.deferWrites, b.isAlone = true, len(tasks) == 1
		return b.write(ctx)
	})
}

// notOpen gives the refusal of a try its cause.
type notOpen struct{ error }

func (e notOpen) Unwrap() error { return e.error }

func (notOpen) RefusalCause() string { return barrier.CauseAccountNotOpen }

// databaseError is a failed statement. It ends the batch, because the transaction may have been rolled back.
type databaseError struct{ error }

func (e databaseError) Unwrap() error { return e.error }

// entryOf returns the entry that a call describes.
func (b *batch) entryOf(call *task) (entry, error) {
	h, err := b.store.handler(call.Branch)
	if err != nil {
		return entry{}, err
	}
	e := entry{Gid: call.Gid, Branch: call.BranchID, Handler: call.Branch}
	if call.Op == barrier.OpConfirm {
		e.BegunBy = call.delivery.Label()
	}
	e.Held, e.Payload, err = h.describe(call.Payload)
	return e, err
}

// run serves one call in memory.
func (b *batch) run(ctx context.Context, t *task) error {
	call, e := t.Call.Call, t.want
	hasOutcome := b.wasReplaced(call, e.key())
	switch {
	case call.Op == barrier.OpCancel && hasOutcome: // The branch has a stray try, or the barrier would have stopped it.
		return fmt.Errorf("%w: branch %s of %s is already posted", barrier.ErrContradiction, e.Branch, e.Gid)
	case call.Op == barrier.OpCancel, !t.isAnswered(hasOutcome):
	case call.Op == barrier.OpTry && !call.Apply:
		return b.requireCoveringHold(b.entries[e.key()], e)
	default:
		return nil
	}
	before := b.entries[e.key()]
	if isCancelled, err := b.releaseStrayHold(ctx, call, e); err != nil {
		return err
	} else if isCancelled {
		b.noteEnd(call, before, before)
		return nil
	}
	if err := b.failures[e.Account]; errors.Is(err, errNotOpen) && call.Op == barrier.OpTry {
		return fmt.Errorf("%w: %w", barrier.ErrRefused, notOpen{err})
	} else if err != nil {
		return err
	}
	err := b.change(e.Account, func(a *account) error {
		switch call.Op {
		case barrier.OpTry:
			return a.withHolds(a.try(ctx, t.inquiry))
		case barrier.OpConfirm:
			return a.confirm(ctx, t.inquiry)
		}
		return a.cancel(ctx, e)
	})
	if err == nil && call.Op != barrier.OpTry {
		b.noteEnd(call, before, e)
	}
	return err
}

// change runs f on a copy of a loaded account, and keeps the copy if f succeeds.
func (b *batch) change(id string, f func(*account) error) error {
	changed := *b.accounts[id]
	if err := f(&changed); err != nil {
		return err
	}
	changed.changed = true
	b.accounts[id] = &changed
	return nil
}

// load locks and reads accounts. ids must be sorted and distinct. With openOnUse, an account without a record starts as new.
func (b *batch) load(ctx context.Context, ids []string, openOnUse bool) error {
	records, err := b.store.lockRecords(ctx, b.tx, ids)
	if err != nil {
		return err
	}
	return b.loadFrom(ctx, ids, records, openOnUse)
}

// loadFrom is load for records that are already locked, or were read from the batch's snapshot.
func (b *batch) loadFrom(ctx context.Context, ids []string, records map[string]storedRecord, openOnUse bool) error {
	isNew := func(id string) bool { return openOnUse && errors.Is(records[id].err, errNotOpen) }
	usable := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return records[id].err != nil && !isNew(id) })
	rows, err := b.store.table.readAll(ctx, b.tx, b.values, usable)
	if err != nil {
		return err
	}
	if err := b.store.resolveFrom(ctx, b.tx, records, rows); err != nil {
		return err
	}
	var missing, differing []string
	for _, id := range ids {
		a := &account{batch: b, id: id, record: records[id].record, isNew: isNew(id)}
		if a.isNew {
			a.record = newRecord(b.store.initial)
			missing = append(missing, id)
		} else if err := records[id].err; err != nil {
			b.failures[id] = err
			continue
		}
		b.accounts[id] = a
		a.stored = a.record
		a.shownRow = rows[id]
		if a.storedRow, err = b.store.table.complete(b.values, id, a.shownRow, a.Current); err != nil {
			return err
		}
		a.row = a.storedRow
		if a.row != a.Current { // It may differ only because the state's type has changed.
			b.failures[id] = b.store.table.normalize(&a.Current)
		}
		if a.row != a.Current && !a.isNew {
			differing = append(differing, id)
		}
	}
	if err := b.excuseRows(ctx, differing); err != nil {
		return err
	}
	return b.checkNew(ctx, missing)
}

// checkNew fails the accounts that have no record but were used before. They must not start over.
func (b *batch) checkNew(ctx context.Context, ids []string) error {
	used, err := b.store.haveEntries(ctx, b.tx, announcedOr(b.probablyNew, ids))
	if err != nil {
		return err
	}
	var failed []string
	for _, id := range ids {
		a := b.accounts[id]
		if a.row != "" && a.row != a.Opening {
			b.failures[id] = fmt.Errorf("the record of account %q %w", id, errDamaged)
		} else if used[id] {
			b.failures[id] = a.requireUnused(ctx)
		}
		if failure, ok := errors.AsType[databaseError](b.failures[id]); ok {
			return failure
		}
		if b.failures[id] != nil {
			failed = append(failed, id)
		}
		a.row = a.Opening
	}
	// Another process may have created the account since its record was looked up.
	records, err := b.store.readRecords(ctx, b.tx, failed, "")
	for id, stored := range records {
		if !errors.Is(stored.err, errNotOpen) {
			b.failures[id] = fmt.Errorf("account %q %w", id, wholebatch.ErrChanged)
		}
	}
	return err
}

// write stores the changed accounts and entries.
func (b *batch) write(ctx context.Context) error {
	var created, updated [][]any
	var changed []*account
	var rows []rowChange
	digests, checkpoints := digestChanges{}, map[string]checkpoint{}
	for _, id := range slices.Sorted(maps.Keys(b.accounts)) {
		a := b.accounts[id]
		if !a.changed {
			continue
		}
		if a.Closed && (a.Posted != a.stored.Posted || a.Pending != a.stored.Pending || a.hasNewCancel) {
			if err := a.eraseCopies(ctx); err != nil {
				return err
			}
		}
		a.noteUnlabelled()
		r, err := a.withUnknownFields()
		if err != nil {
			return fmt.Errorf("account %q: %w", id, err)
		}
		a.noteChange(digests, r)
		if r.checkpoint() != a.stored.checkpoint() {
			checkpoints[id] = r.checkpoint()
		}
		columns, err := b.store.recordColumns(id, r, a.row)
		if err != nil {
			return err
		}
		if a.isNew {
			created = append(created, columns)
		} else {
			updated = append(updated, columns)
		}
		changed = append(changed, a)
		if a.writesRow() {
			rows = append(rows, a.rowChange())
		}
	}
	if err := b.insertRecords(ctx, created); err != nil {
		return err
	}
	last := ctx
	if b.deferWrites {
		if ctx = bulk.Deferring(ctx); !b.isAlone {
			last = ctx
		}
	}
	if err := b.store.records.Upsert(ctx, b.tx, updated); err != nil {
		return err
	}
	if err := b.writeRows(ctx, changed, rows); err != nil {
		return err
	}
	if err := b.writeEntries(ctx); err != nil {
		return err
	}
	if err := b.writeReplacements(ctx); err != nil {
		return err
	}
	if err := b.writeFolded(ctx); err != nil {
		return err
	}
	if err := b.store.writeCheckpoints(ctx, b.tx, checkpoints); err != nil {
		return err
	}
	return b.store.changeDigests(last, b.tx, digests) // Other accounts share these rows, so they are locked last.
}

// insertRecords fails if another transaction has created one of the accounts. If that error is deferred, the batch's calls
// then run one by one, and the affected ones get wholebatch.ErrChanged or find the account.
func (b *batch) insertRecords(ctx context.Context, records [][]any) error {
	if b.deferWrites && !b.isAlone && b.store.records.PostgreSQL {
		return b.store.records.Insert(bulk.Deferring(ctx), b.tx, records)
	}
	n, err := b.store.records.InsertNew(ctx, b.tx, records)
	if err == nil && n != len(records) {
		return fmt.Errorf("a new account %w", wholebatch.ErrChanged)
	}
	return err
}

// haveEntries returns which of some accounts have an entry, or had one that is folded.
func (s *store) haveEntries(ctx context.Context, tx *sql.Tx, ids []string) (map[string]bool, error) {
	found := map[string]bool{}
	query := "SELECT account FROM lockstep_entry WHERE " + s.ownRows() + " AND account " + bulk.Keys
	if s.entryTable.PostgreSQL { // There the limit applies to each account.
		query += " LIMIT 1"
	}
	err := bulk.Select(ctx, tx, s.entryTable, query, []any{s.name}, ids, func(rows *sql.Rows) error {
		var id string
		err := rows.Scan(&id)
		found[id] = true
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("look for entries of %d accounts: %w", len(ids), err)
	}
	checkpoints, err := s.readCheckpoints(ctx, tx, ids)
	for id := range checkpoints {
		found[id] = true
	}
	return found, err
}
