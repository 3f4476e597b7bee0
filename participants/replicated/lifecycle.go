package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// openAttempts limits the repeats after another transaction has opened one of the same accounts.
const openAttempts = 5

// migrateDefinitions sets up the replication of openings.
func (s *store) migrateDefinitions(ctx context.Context) error {
	s.definitions = &lifecycle.Store{Dialect: s.dialect, Prefix: "lockstep_", Participant: s.name,
		ReceiveAll: s.receiveOpenings, Withdrawn: s.withdrawnOpenings, Rowless: s.deletedRows}
	return s.definitions.Migrate(ctx, s.barrier.DB())
}

// Definitions lets package branch replicate openings.
func (s *store) Definitions() *lifecycle.Store { return s.definitions }

// openEverywhere opens an account and queues the opening for the other regions.
func (s *store) openEverywhere(ctx context.Context, id, opening string) error {
	if _, err := s.definitions.Available(ctx, s.barrier.DB()); err != nil {
		return err
	}
	definition := lifecycle.Definition{Account: id, Revision: 1, Body: opening}
	err := s.inOpeningTx(ctx, func(ctx context.Context, tx *sql.Tx) error {
		failures, err := s.openAll(ctx, tx, map[string]string{id: opening}, nil)
		if err := errors.Join(err, failures[id]); err != nil {
			return err
		}
		return s.definitions.Put(ctx, tx, definition, true)
	})
	if err != nil {
		return err
	}
	return s.definitions.Flush(ctx, s.barrier.DB(), definition)
}

// inOpeningTx runs a transaction that calls openAll. work may run several times.
func (s *store) inOpeningTx(ctx context.Context, work func(context.Context, *sql.Tx) error) (err error) {
	for range openAttempts {
		if err = s.barrier.Fenced(ctx, nil, nil, work); !errors.Is(err, wholebatch.ErrChanged) {
			break
		}
	}
	return err
}

// receiveOpenings is lifecycle.Store.ReceiveAll.
func (s *store) receiveOpenings(ctx context.Context, definitions []lifecycle.Definition) (failures map[string]error, err error) {
	openings := map[string]string{}
	received := map[string]lifecycle.Definition{}
	invalid := map[string]error{}
	var slots []int
	for _, d := range definitions {
		unknown := s.requireKnownFields(d.Account, d.Body)
		if err := errors.Join(barrier.CheckID("account", d.Account, maxAccountBytes), unknown, s.table.normalize(&d.Body)); err != nil {
			invalid[d.Account] = err
			continue
		}
		openings[d.Account] = d.Body
		received[d.Account] = d
		slots = append(slots, barrier.SlotOf(d.Account))
	}
	err = s.inOpeningTx(ctx, func(ctx context.Context, tx *sql.Tx) (err error) {
		if failures, err = s.openAll(ctx, tx, openings, received); err != nil {
			return err
		}
		var opened []lifecycle.Definition
		for _, id := range slices.Sorted(maps.Keys(openings)) {
			if failures[id] == nil {
				opened = append(opened, lifecycle.Definition{Account: id, Revision: 1, Body: openings[id]})
			}
		}
		if err := s.definitions.Keep(ctx, tx, opened); err != nil || len(failures) == 0 {
			return err
		}
		maps.DeleteFunc(failures, func(_ string, failure error) bool { return errors.Is(failure, errClosed) }) // The sender will close it too.
		homes, err := s.barrier.AreHome(ctx, tx, slots)
		for id, failure := range failures {
			if homes[barrier.SlotOf(id)] && errors.Is(failure, barrier.ErrRefused) {
				failures[id] = fmt.Errorf("%w: %w", lifecycle.ErrHomeRefused, failure)
			} else if errors.Is(failure, errDamaged) { // Like a conflict, it is left to drift repair. It says nothing against the opening.
				failures[id] = fmt.Errorf("%w: %w", barrier.ErrRefused, failure)
			}
		}
		return err
	})
	maps.Copy(invalid, failures)
	return invalid, err
}

// withdrawnOpenings is lifecycle.Store.Withdrawn. A drift repair withdraws an opening by replacing it with the home's.
func (s *store) withdrawnOpenings(ctx context.Context, tx *sql.Tx, definitions []lifecycle.Definition) (map[string]bool, error) {
	records, err := s.readRecords(ctx, tx, lifecycle.Accounts(definitions), "")
	if err != nil {
		return nil, err
	}
	withdrawn := map[string]bool{}
	for _, d := range definitions {
		stored := records[d.Account]
		if stored.err != nil {
			withdrawn[d.Account] = errors.Is(stored.err, errNotOpen)
			continue
		}
		if err := s.table.normalize(&stored.Opening, &d.Body); err != nil {
			return nil, fmt.Errorf("the opening of account %q: %w", d.Account, err)
		}
		withdrawn[d.Account] = stored.Opening != d.Body
	}
	return withdrawn, nil
}

// openAll opens accounts with normalized states, and adopts the rows that have those states. A repeat changes nothing.
// It returns the cause for each account that it could not open. After an error the transaction must be rolled back.
// received has the openings that come from another region.
func (s *store) openAll(ctx context.Context, tx *sql.Tx, openings map[string]string, received map[string]lifecycle.Definition) (map[string]error, error) {
	ids := slices.Sorted(maps.Keys(openings))
	// The rows are read first. A payment can change a row only after it has a record, which load then finds.
	rows, err := s.table.readAll(ctx, tx, nil, ids)
	if err != nil {
		return nil, err
	}
	return s.openRows(ctx, tx, openings, rows, received)
}

// openRows is openAll for a caller that has read the author's rows.
func (s *store) openRows(ctx context.Context, tx *sql.Tx, openings, rows map[string]string, received map[string]lifecycle.Definition) (map[string]error, error) {
	ids := slices.Sorted(maps.Keys(openings))
	b := s.newBatch(tx)
	if err := b.load(ctx, ids, false); err != nil {
		return nil, err
	}
	var fresh []string
	for _, id := range ids {
		row, err := s.table.complete(nil, id, rows[id], openings[id])
		switch {
		case err != nil:
			return nil, err
		case b.failures[id] == nil:
			b.failures[id] = b.accounts[id].checkOpening(openings[id])
		case !errors.Is(b.failures[id], errNotOpen):
		case row != "" && row != openings[id]:
			b.failures[id] = fmt.Errorf("%w: account %q already has a row with %s", barrier.ErrRefused, id, row)
		default:
			delete(b.failures, id)
			b.accounts[id] = &account{batch: b, id: id, record: newRecord(openings[id]), row: row, storedRow: row, shownRow: rows[id], isNew: true}
			fresh = append(fresh, id)
		}
	}
	if err := b.checkNew(ctx, fresh); err != nil {
		return nil, err
	}
	maps.DeleteFunc(b.failures, func(_ string, failure error) bool { return failure == nil })
	return b.failures, b.create(ctx, slices.DeleteFunc(fresh, func(id string) bool { return b.failures[id] != nil }), received)
}

// checkOpening refuses an opening that differs from the account's first.
func (a *account) checkOpening(opening string) error {
	if a.Closed {
		return closedError(a.id)
	}
	first := a.Opening
	if err := a.store.table.normalize(&first); err != nil {
		return err
	}
	if first != opening {
		return fmt.Errorf("%w: account %q was already opened with %s", barrier.ErrRefused, a.id, first)
	}
	return nil
}

// create writes new accounts, and reads back the rows that it has inserted.
func (b *batch) create(ctx context.Context, ids []string, received map[string]lifecycle.Definition) error {
	isRecovering := false // A row whose parent is missing must not keep a recovery from its records.
	if b.store.projection != nil && len(ids) > 0 {
		var err error
		if isRecovering, err = b.store.barrier.Recovering(ctx, b.tx); err != nil {
			return err
		}
	}
	var inserted []string
	for _, id := range ids {
		definition, isReceived := received[id]
		switch a := b.accounts[id]; {
		case a.storedRow != "":
		case definition.IsRowless && b.store.projection != nil:
			a.row = ""
		case !isRecovering:
			mayWait := isReceived && b.store.waiting != nil
			a.needsExactRow = !mayWait
			inserted = append(inserted, id)
		}
		if err := b.change(id, func(*account) error { return nil }); err != nil {
			return err
		}
	}
	if err := b.write(ctx); err != nil {
		return err
	}
	inserted = slices.DeleteFunc(inserted, func(id string) bool { return b.rejected[id] != nil })
	rows, err := b.store.table.readAll(ctx, b.tx, nil, inserted)
	if err != nil {
		return err
	}
	for _, id := range inserted {
		want := b.accounts[id].row
		if rows[id], err = b.store.table.complete(nil, id, rows[id], want); err != nil {
			return err
		}
		if rows[id] != want {
			return fmt.Errorf("account %q was written as %s but reads as %s: Read, Insert and Update must cover every field", id, want, rows[id])
		}
	}
	return nil
}
