package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// account is a locked account within one local transaction.
type account struct {
	record
	store *store
	tx    *sql.Tx
	id    string
	// row is the state in the author's table, or "" if the row is missing. It equals Current unless it has drifted.
	// Calls change both, so a difference remains until a drift scan reports it.
	row string
}

// update locks an account, runs change, and saves the result.
func (s *store) update(ctx context.Context, tx *sql.Tx, id string, change func(*account) error) error {
	r, err := s.lockRecord(ctx, tx, id)
	if err != nil {
		return err
	}
	row, err := s.table.read(ctx, tx, id)
	if err != nil {
		return err
	}
	a := &account{record: r, store: s, tx: tx, id: id, row: row}
	if err := change(a); err != nil {
		return err
	}
	if a.row != row {
		if err := s.table.write(ctx, tx, id, a.row, row != ""); err != nil {
			return err
		}
	}
	return s.updateRecord(ctx, tx, id, a.record)
}

// use is update for a branch call, which opens the account under OpenOnUse.
func (s *store) use(ctx context.Context, tx *sql.Tx, id string, change func(*account) error) error {
	err := s.update(ctx, tx, id, change)
	if s.initial == "" || !errors.Is(err, errNotOpen) {
		return err
	}
	created, err := s.insertRecord(ctx, tx, id, newRecord(s.initial))
	if err != nil {
		return err
	}
	return s.update(ctx, tx, id, func(a *account) error {
		if !created {
			return change(a)
		}
		// A used account whose record was deleted must not start over.
		if a.row != "" && a.row != s.initial {
			return fmt.Errorf("the record of account %q %w", id, errDamaged)
		}
		if err := a.verifyEntries(ctx, posted, pending); err != nil {
			return err
		}
		a.row = s.initial
		return change(a)
	})
}

func (s *store) open(ctx context.Context, tx *sql.Tx, id, opening string) error {
	created, err := s.insertRecord(ctx, tx, id, newRecord(opening))
	if err != nil {
		return err
	}
	if !created {
		r, err := s.readRecord(ctx, tx, id, "")
		if err == nil && r.Opening != opening {
			err = fmt.Errorf("%w: account %q was already opened with %s", barrier.ErrRefused, id, r.Opening)
		}
		return err
	}
	err = s.update(ctx, tx, id, func(a *account) error {
		if a.row != "" && a.row != opening {
			return fmt.Errorf("%w: account %q already has a row with %s", barrier.ErrRefused, id, a.row)
		}
		a.row = opening
		return a.verifyEntries(ctx, posted, pending) // A used account whose record was deleted must not start over.
	})
	if err != nil {
		return err
	}
	return s.verifyRow(ctx, tx, id, opening)
}

// verifyRow reads a row back after a write.
func (s *store) verifyRow(ctx context.Context, tx *sql.Tx, id, want string) error {
	got, err := s.table.read(ctx, tx, id)
	if err == nil && got != want {
		err = fmt.Errorf("account %q was written as %s but reads as %s: Read, Insert and Update must cover every field", id, want, got)
	}
	return err
}

// move takes an entry from its present state to another, and changes the account accordingly.
func (a *account) move(ctx context.Context, e entry, to string) error {
	if err := a.transition(e, e.State, to); err != nil {
		return err
	}
	return a.store.putEntry(ctx, a.tx, e, to)
}

// transition changes the account in memory. from is absent or pending.
func (a *account) transition(e entry, from, to string) error {
	h, err := a.store.handler(e.Handler)
	if err != nil {
		return err
	}
	var ops []string
	if from == absent {
		ops = append(ops, barrier.OpTry)
	} else {
		a.Pending -= e.fingerprint()
	}
	switch to {
	case pending:
		a.Pending += e.fingerprint()
	case posted:
		ops = append(ops, barrier.OpConfirm)
		a.Posted += e.fingerprint()
		a.Postings++
		if a.Settled, err = h.run(a.Settled, e.Payload, barrier.OpTry, barrier.OpConfirm); err != nil {
			return err
		}
	default:
		ops = append(ops, barrier.OpCancel)
	}
	if to == voided && e.RiskEpoch != 0 && e.RiskEpoch == a.RiskEpoch {
		a.RiskUsed -= e.Amount
	}
	if a.Current, err = h.run(a.Current, e.Payload, ops...); err != nil || a.row == "" {
		return err
	}
	a.row, err = h.run(a.row, e.Payload, ops...)
	return err
}

// eachEntry visits the account's undamaged entries in a state.
func (a *account) eachEntry(ctx context.Context, state string, visit func(entry)) error {
	return a.store.eachEntry(ctx, a.tx, "AND account = ? AND state = ?", []any{a.id, state}, func(e entry) {
		if !e.damaged {
			visit(e)
		}
	})
}

// gap sums the fingerprints of the posted or pending entries that the record includes but lockstep_entry has lost.
func (a *account) gap(ctx context.Context, state string) (int64, error) {
	gap := a.Pending
	if state == posted {
		gap = a.Posted
	}
	err := a.eachEntry(ctx, state, func(e entry) { gap -= e.fingerprint() })
	return gap, err
}

func (a *account) verifyEntries(ctx context.Context, states ...string) error {
	for _, state := range states {
		gap, err := a.gap(ctx, state)
		if err != nil {
			return err
		}
		if gap != 0 {
			return fmt.Errorf("the set of %s entries of account %q %w", state, a.id, errDamaged)
		}
	}
	return nil
}

// requireVerified fails while the record is unverified. It checks again, because an operator may have restored the entries.
func (a *account) requireVerified(ctx context.Context) error {
	if !a.Unverified {
		return nil
	}
	err := a.verifyEntries(ctx, posted)
	a.Unverified = err != nil
	return err
}
