package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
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
	// Folded and Folds are the shares of Posted and Postings whose entries were compacted in this region; see fold.go.
	Folded int64 `json:"folded,omitempty,string"`
	Folds  int64 `json:"folds,omitempty"`
	// Closed means that a closing branch was posted; see close.go.
	Closed bool `json:"closed,omitempty"`
	// Unverified means that an entry was restored without proof that the states include it. Tries fail until there is proof.
	Unverified bool `json:"unverified,omitempty"`
	// RiskUsed is the amount debited under the at-risk cap that began at RiskEpoch.
	RiskEpoch int64 `json:"risk_epoch,omitempty"`
	RiskUsed  int64 `json:"risk_used,omitempty"`
	// Revision rises with every write. A posting raises it to its label; see labels.go.
	Revision int64 `json:"revision"`
}

func newRecord(opening string) record {
	return record{Opening: opening, Settled: opening, Current: opening}
}

// unusable reports whether err means that a record is missing or damaged.
func unusable(err error) bool { return errors.Is(err, errNotOpen) || errors.Is(err, errDamaged) }

// storedRecord is a record as it was read. Its states are not normalized, and may be references; see resolve.
type storedRecord struct {
	record
	// err says why there is no usable record.
	err error
}

// readRecords reads and verifies records. The result has every id. lock is "", or s.forUpdate() for sorted ids.
func (s *store) readRecords(ctx context.Context, tx *sql.Tx, ids []string, lock string) (map[string]storedRecord, error) {
	query := "SELECT id, slot, record, checksum FROM lockstep_account WHERE " + s.ownRows() + " AND id " + bulk.Keys
	if lock != "" {
		query += " ORDER BY id" + lock // All processes lock in one order.
	}
	if s.dialect.Dialect == barrier.MySQL { // A scan of another index would lock other accounts.
		query = strings.Replace(query, " WHERE", " FORCE INDEX (PRIMARY) WHERE", 1)
	}
	found := make(map[string]storedRecord, len(ids))
	err := bulk.Select(ctx, tx, s.records, query, []any{s.name}, ids, func(rows *sql.Rows) error {
		id, stored, err := s.scanRecord(rows)
		found[id] = stored
		s.seen.add(id)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the records of %d accounts: %w", len(ids), err)
	}
	for _, id := range ids {
		if _, ok := found[id]; !ok {
			found[id] = storedRecord{err: fmt.Errorf("account %q %w", id, errNotOpen)}
		}
	}
	return found, nil
}

// scanRecord verifies a row with the columns id, slot, record and checksum.
func (s *store) scanRecord(rows *sql.Rows) (id string, stored storedRecord, _ error) {
	var text string
	var slot int
	var checksum int64
	if err := rows.Scan(&id, &slot, &text, &checksum); err != nil {
		return "", stored, err
	}
	switch computed := digest(id, slot, text); {
	case checksum == computed:
		stored.record, stored.err = s.decodeRecord(text)
	case slot != barrier.SlotOf(id) && checksum == digest(id, barrier.SlotOf(id), text):
		stored.err = recordDamage{id, rowdiff.Of("lockstep_account.slot", slot, barrier.SlotOf(id))}
	default:
		stored.err = recordDamage{id, rowdiff.Of("lockstep_account.checksum (of id, slot and record)", checksum, computed)}
	}
	return id, stored, nil
}

// eachRecord visits a slot's records, without resolving references. lock is "" or s.forUpdate().
func (s *store) eachRecord(ctx context.Context, tx *sql.Tx, slot int, lock string, visit func(id string, stored storedRecord)) error {
	query := s.dialect.Q("SELECT id, slot, record, checksum FROM lockstep_account WHERE " + s.ownRows() + " AND slot = ?" + lock)
	err := sqlrows.Each(ctx, tx, query, []any{s.name, slot}, func(rows *sql.Rows) error {
		id, stored, err := s.scanRecord(rows)
		if err == nil {
			visit(id, stored)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("read the records of slot %d: %w", slot, err)
	}
	return nil
}

// lockRecords locks accounts. Plain reads of the row and entries are then current for each account that has a usable record.
func (s *store) lockRecords(ctx context.Context, tx *sql.Tx, ids []string) (map[string]storedRecord, error) {
	locked, err := s.readRecords(ctx, tx, ids, s.forUpdate())
	if err != nil || s.dialect.Dialect != barrier.MySQL {
		return locked, err
	}
	// Under REPEATABLE READ, plain reads may use a snapshot from before the lock.
	visible, err := s.readRecords(ctx, tx, ids, "")
	for id, old := range visible {
		if locked[id].err == nil && (old.err != nil || old.record != locked[id].record) {
			locked[id] = storedRecord{err: fmt.Errorf("account %q %w", id, wholebatch.ErrChanged)}
		}
	}
	return locked, err
}

// lockRecord locks an account, and returns its verified record with normalized states.
func (s *store) lockRecord(ctx context.Context, tx *sql.Tx, id string) (record, error) {
	found, err := s.lockRecords(ctx, tx, []string{id})
	if err == nil {
		err = s.resolve(ctx, tx, found)
	}
	stored := found[id]
	if err := cmp.Or(err, stored.err); err != nil {
		return record{}, err
	}
	err = s.table.normalize(&stored.Opening, &stored.Settled, &stored.Current)
	return stored.record, err
}

// insertRecord reports false if the account already has a record.
func (s *store) insertRecord(ctx context.Context, tx *sql.Tx, id string, r record) (bool, error) {
	columns, err := s.recordColumns(id, r, "")
	if err != nil {
		return false, err
	}
	n, err := s.records.InsertNew(ctx, tx, [][]any{columns})
	if err != nil || n == 0 {
		return false, err
	}
	return true, s.addToDigest(ctx, tx, id, r)
}

// updateRecord replaces a locked record. It does not change the slot's digest.
func (s *store) updateRecord(ctx context.Context, tx *sql.Tx, id string, r record) error {
	columns, err := s.recordColumns(id, r, "")
	if err != nil {
		return err
	}
	return s.records.Upsert(ctx, tx, [][]any{columns})
}

// recordColumns returns the row of lockstep_account for the next revision of a record. row is as in encodeRecord.
func (s *store) recordColumns(id string, r record, row string) ([]any, error) {
	r.Revision++
	text, err := s.encodeRecord(r, row)
	if err != nil {
		return nil, fmt.Errorf("encode the record of account %q: %w", id, err)
	}
	slot := barrier.SlotOf(id)
	return []any{s.name, id, int64(slot), text, digest(id, slot, text)}, nil
}
