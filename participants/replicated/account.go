package replicated

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// account is a locked account within a batch.
type account struct {
	record
	*batch
	id string
	// row is the state in the author's table, or "" if the row is missing. It equals Current unless it has drifted.
	// Calls change both, so a difference remains until a drift scan reports it. excuseRows sets it for a row that need not match.
	row string
	// stored and storedRow are the record and the row as the batch read them.
	stored    record
	storedRow string
	// shownRow is storedRow before it was completed. overwrites and needsExactRow are those of projection.Change.
	shownRow                  string
	overwrites, needsExactRow bool
	// listing is read only if the row differs, or if isRetried, which means that the batch only writes the row again.
	listing
	isRetried bool
	// isNew means that lockstep_account has no record of the account yet. changed means that the batch must write it.
	isNew, changed bool
	// holdsIntact means that the batch has found no pending entry lost.
	holdsIntact bool
	// labelled sums the fingerprints of the batch's postings that need no further mark in Revision; see labels.go.
	labelled int64
	// mayTry means that the batch has found no closing hold.
	mayTry bool
	// hasNewCancel means that the batch stores the payload of a branch that had no hold.
	hasNewCancel bool
}

// detached returns an account for reading its entries and computing with its record. Changes to it are not stored.
func (s *store) detached(tx *sql.Tx, id string, r record) *account {
	return &account{record: r, batch: s.newBatch(tx), id: id}
}

// update locks an account, runs change, and saves the result.
func (s *store) update(ctx context.Context, tx *sql.Tx, id string, change func(*account) error) error {
	b := s.newBatch(tx)
	if err := b.load(ctx, []string{id}, false); err != nil {
		return err
	}
	if err := b.failures[id]; err != nil {
		return err
	}
	if err := s.table.normalize(&b.accounts[id].Opening, &b.accounts[id].Settled); err != nil {
		return err
	}
	if err := b.change(id, change); err != nil {
		return err
	}
	return b.write(ctx)
}

// readRow returns "" if the author's row is missing. recorded is the state that it should show.
func (s *store) readRow(ctx context.Context, tx *sql.Tx, id, recorded string) (string, error) {
	rows, err := s.table.readAll(ctx, tx, nil, []string{id})
	if err != nil {
		return "", err
	}
	return s.table.complete(nil, id, rows[id], recorded)
}

// verifyRow reads a row back after a write.
func (s *store) verifyRow(ctx context.Context, tx *sql.Tx, id, want string) error {
	got, err := s.readRow(ctx, tx, id, want)
	if err == nil && got != want {
		err = fmt.Errorf("account %q was written as %s but reads as %s: Read, Insert and Update must cover every field", id, want, got)
	}
	return err
}

// move takes an entry from its present state to another, and changes the account accordingly.
func (a *account) move(e entry, to string) error {
	if err := a.transition(e, e.State, to); err != nil {
		return err
	}
	a.putEntry(e, to)
	return nil
}

// transition changes the account in memory. from is absent or pending.
func (a *account) transition(e entry, from, to string) error {
	h, err := a.store.handler(e.Handler)
	if err != nil {
		return err
	}
	var ops []string
	fingerprint := e.fingerprint()
	if from == absent {
		ops = append(ops, barrier.OpTry)
	} else {
		a.Pending -= fingerprint
	}
	switch to {
	case pending:
		a.Pending += fingerprint
	case posted:
		ops = append(ops, barrier.OpConfirm)
		a.Posted += fingerprint
		a.Postings++
		a.notePosting(e)
		closes, err := h.closes(e.Payload)
		if err != nil {
			return err
		}
		a.Closed = a.Closed || closes
	default:
		ops = append(ops, barrier.OpCancel)
	}
	if to == voided && e.RiskEpoch != 0 && e.RiskEpoch == a.RiskEpoch {
		a.RiskUsed -= e.Amount
	}

	// The functions are pure, so equal states have equal results.
	before := a.Current
	if a.Current, err = h.run(a.values, before, e.Payload, ops...); err != nil {
		return err
	}
	switch {
	case to != posted:
	case from == absent && a.Settled == before:
		a.Settled = a.Current
	default:
		if a.Settled, err = h.run(a.values, a.Settled, e.Payload, barrier.OpTry, barrier.OpConfirm); err != nil {
			return err
		}
	}
	switch a.row {
	case "":
	case before:
		a.row = a.Current
	default:
		if a.row, err = h.run(a.values, a.row, e.Payload, ops...); err != nil {
			return err
		}
	}
	return a.eraseStates()
}

// eachEntry visits the account's undamaged entries in a state.
func (a *account) eachEntry(ctx context.Context, state string, visit func(entry)) error {
	err := a.writeEntries(ctx)
	if err == nil {
		err = a.store.eachEntry(ctx, a.tx, "AND account = ? AND "+a.store.accountState(state), []any{a.id, state}, func(e entry) {
			if !e.damaged {
				visit(e)
			}
		})
	}
	if err != nil {
		return databaseError{fmt.Errorf("read the %s entries of account %q: %w", state, a.id, err)}
	}
	return nil
}

// gap sums the fingerprints of the posted or pending entries that the record includes but lockstep_entry has lost.
func (a *account) gap(ctx context.Context, state string) (int64, error) {
	gap := a.Pending
	if state == posted {
		gap = a.Posted - a.Folded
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

// requireUnused fails if an account without postings has left traces. One whose record was deleted must not start over.
func (a *account) requireUnused(ctx context.Context) error {
	checkpoints, err := a.store.readCheckpoints(ctx, a.tx, []string{a.id})
	if err != nil {
		return err
	}
	if len(checkpoints) > 0 {
		return fmt.Errorf("the record of account %q %w", a.id, errDamaged)
	}
	return a.verifyEntries(ctx, posted, pending)
}

// requireVerified fails while the record is unverified. It checks again, because an operator may have restored the entries.
func (a *account) requireVerified(ctx context.Context) error {
	if err := a.reverify(ctx); err != nil || !a.Unverified {
		return err
	}
	return fmt.Errorf("the set of posted entries of account %q %w", a.id, errDamaged)
}
