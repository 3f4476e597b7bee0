package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

var (
	errNotOpen = errors.New("is not open in this region")
	errDamaged = errors.New("was altered outside Lockstep; run `lockstep drift run`")
)

// record is the checksummed state of an account in lockstep_account. It is the source of truth for the author's row.
type record struct {
	// Settled is Opening plus all posted entries. Current is Settled plus all pending entries.
	Opening string `json:"opening"`
	Settled string `json:"settled"`
	Current string `json:"current"`
	// Posted and Pending are the sums of those entries' fingerprints. They prove which entries the states include.
	Posted  int64 `json:"posted,string"`
	Pending int64 `json:"pending,string"`
	// Postings counts the entries in Posted.
	Postings int64 `json:"postings"`
	// Unverified means that an entry was restored without proof that the states include it. Tries fail until there is proof.
	Unverified bool `json:"unverified,omitempty"`
	// RiskUsed is the amount debited under the at-risk cap that began at RiskEpoch.
	RiskEpoch int64 `json:"risk_epoch,omitempty"`
	RiskUsed  int64 `json:"risk_used,omitempty"`
	// Revision rises with every write.
	Revision int64 `json:"revision"`
}

func newRecord(opening string) record {
	return record{Opening: opening, Settled: opening, Current: opening}
}

// unusable reports whether err means that a record is missing or damaged.
func unusable(err error) bool { return errors.Is(err, errNotOpen) || errors.Is(err, errDamaged) }

// readRecord reads and verifies a record. lock is "" or s.forUpdate().
func (s *store) readRecord(ctx context.Context, tx *sql.Tx, id, lock string) (record, error) {
	var text string
	var slot int
	var checksum int64
	err := tx.QueryRowContext(ctx, s.dialect.Q("SELECT slot, record, checksum FROM lockstep_account WHERE participant = ? AND id = ?"+lock), s.name, id).
		Scan(&slot, &text, &checksum)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return record{}, fmt.Errorf("account %q %w", id, errNotOpen)
	case err != nil:
		return record{}, err
	case checksum != digest(id, slot, text):
		return record{}, fmt.Errorf("the record of account %q %w", id, errDamaged)
	}
	r, err := decode[record](text)
	if err == nil {
		err = s.table.normalize(&r.Opening, &r.Settled, &r.Current)
	}
	return r, err
}

// lockRecord locks an account. After it succeeds, plain reads of the account's row and entries are current.
func (s *store) lockRecord(ctx context.Context, tx *sql.Tx, id string) (record, error) {
	r, err := s.readRecord(ctx, tx, id, s.forUpdate())
	if err != nil || s.dialect.Dialect != barrier.MySQL {
		return r, err
	}
	// Under REPEATABLE READ, plain reads may use a snapshot from before the lock.
	visible, err := s.readRecord(ctx, tx, id, "")
	if unusable(err) || err == nil && visible != r {
		err = fmt.Errorf("account %q was changed concurrently; repeat the call", id)
	}
	return r, err
}

// insertRecord reports false if the account already has a record.
func (s *store) insertRecord(ctx context.Context, tx *sql.Tx, id string, r record) (bool, error) {
	return s.writeRecord(ctx, tx, s.dialect.InsertNew("INTO lockstep_account (slot, record, checksum, participant, id) VALUES (?, ?, ?, ?, ?)"), id, r)
}

// updateRecord replaces a locked record.
func (s *store) updateRecord(ctx context.Context, tx *sql.Tx, id string, r record) error {
	_, err := s.writeRecord(ctx, tx, "UPDATE lockstep_account SET slot = ?, record = ?, checksum = ? WHERE participant = ? AND id = ?", id, r)
	return err
}

func (s *store) writeRecord(ctx context.Context, tx *sql.Tx, statement, id string, r record) (bool, error) {
	r.Revision++
	text, err := encode(r)
	if err != nil {
		return false, err
	}
	slot := barrier.SlotOf(id)
	return s.dialect.Change(ctx, tx, statement, slot, text, digest(id, slot, text), s.name, id)
}
