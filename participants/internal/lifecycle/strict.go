package lifecycle

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file serves lockstep serve --survive region. A strict store acknowledges a change only after the coordinator has confirmed
// it, which is recorded as a delivery to protocol.EveryRegion.
//
// The mode is stored, so it binds every process, and is read after a change has committed. A change that finds no mode has therefore
// committed before the coordinators copy all definitions, which they do between setting the mode and relying on it.

// ErrUnconfirmed means that a change may be lost with this region. It stays queued.
var ErrUnconfirmed = errors.New("the other regions have not confirmed the change yet; repeat the request")

const (
	confirmWait = 5 * time.Second
	// modeOwner is the participant of the rows that hold the modes, so no release lists them. Their account is the real participant.
	modeOwner  = "/mode"
	strictBody = "strict"
)

// Strict returns the revision of the mode, or 0 if the store is not strict.
func (s *Store) Strict(ctx context.Context, q querier) (int64, error) {
	found, err := s.listOf(ctx, q, modeOwner, "AND account = ? AND body = ?", s.Participant, strictBody)
	if err != nil || len(found) == 0 {
		return 0, err
	}
	return found[0].Revision, nil
}

// SetMode is safe against a late request to leave, because each request to be strict stores a new revision.
func (s *Store) SetMode(ctx context.Context, db *sql.DB, mode protocol.DefinitionMode) error {
	return s.Dialect.InLimitedTx(ctx, db, func(tx *sql.Tx) error {
		if mode.Strict {
			return s.bulkTable().Upsert(ctx, tx, [][]any{{modeOwner, s.Participant, mode.Revision, strictBody, "", settled, ""}})
		}
		update := "UPDATE " + s.table() + " SET "
		result, err := tx.ExecContext(ctx, s.Dialect.Q(update+"body = '' WHERE participant = ? AND account = ? AND revision = ?"), modeOwner, s.Participant, mode.Revision)
		if err != nil {
			return err
		}
		if n, err := result.RowsAffected(); err != nil || n == 0 {
			return err
		}
		// A record that lacks only its confirmation leaves the outbox with its next delivery.
		_, err = tx.ExecContext(ctx, s.Dialect.Q(update+"delivered = '' WHERE pending = ? AND participant = ?"), queued, s.Participant)
		return err
	})
}

// awaitConfirmation is Flush for a strict store.
func (s *Store) awaitConfirmation(ctx context.Context, db *sql.DB, d Definition) error {
	for timeout := time.After(confirmWait); ; {
		delivered := s.delivered.next()
		switch r, err := s.Get(ctx, db, d.Account); {
		case err != nil:
			return fmt.Errorf("account %q: %w: %w", d.Account, ErrUnconfirmed, err)
		case r.state == refused:
			return refusalOf(d.Account)
		case r.Definition == d && !r.lacks(protocol.EveryRegion):
			return nil
		case r.Definition != d || !r.Pending:
			return fmt.Errorf("account %q has changed meanwhile: %w", d.Account, ErrUnconfirmed)
		}
		select {
		case <-delivered:
		case <-time.After(pollWait): // Another process may get the confirmation.
		case <-timeout:
			return fmt.Errorf("account %q: %w", d.Account, ErrUnconfirmed)
		case <-ctx.Done():
			return fmt.Errorf("account %q: %w: %w", d.Account, ErrUnconfirmed, ctx.Err())
		}
	}
}

// AwaitPrevious precedes a change in a strict store. Without it, the repeats at a deposed region would raise an account's revision
// above those that the survivor acknowledges, and replace them when the region returns.
func (s *Store) AwaitPrevious(ctx context.Context, db *sql.DB, account string) error {
	r, err := s.Get(ctx, barrier.Reading(db), account)
	if err != nil || !r.Pending || r.Revision == 1 {
		return err
	}
	return s.awaitConfirmation(ctx, db, r.Definition)
}

// Keep stores received definitions in a strict store, which must be able to list them once their origin has lost its disks.
func (s *Store) Keep(ctx context.Context, tx *sql.Tx, received []Definition) error {
	if strict, err := s.Strict(ctx, tx); err != nil || strict == 0 || len(received) == 0 {
		return err
	}
	stored, err := s.ByAccount(ctx, tx, received)
	if err != nil {
		return err
	}
	var missing []Definition
	for _, d := range received {
		if _, ok := stored[d.Account]; !ok {
			missing = append(missing, d)
		}
	}
	return s.PutAll(ctx, tx, missing, false)
}

// ByAccount returns the intact definitions that are stored for the accounts of others.
func (s *Store) ByAccount(ctx context.Context, q querier, others []Definition) (map[string]Definition, error) {
	records, err := s.Many(ctx, q, Accounts(others))
	stored := map[string]Definition{}
	for _, r := range records {
		if !r.Damaged {
			stored[r.Account] = r.Definition
		}
	}
	return stored, err
}
