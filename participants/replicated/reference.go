package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file lets a record of format 2 refer to the author's row instead of repeating a large state, such as an order.
//
// The record remains the source of truth, because it has the state's digest, and only a text with that digest is used:
//  1. Normally that text is the row.
//  2. If the row was altered or deleted, the account's few entries are replayed. Drift then reports and repairs the row as usual.
//  3. If that gives another digest too, as it does once they are folded, the record counts as damaged. No call changes the account until a repair has fetched
//     the state from another region.

const (
	referenceMark = "#"
	// minReferredBytes keeps small states in the record, where a read finds them without a second statement.
	minReferredBytes = 256
	// maxReferredPostings bounds the replay.
	maxReferredPostings = 4
)

func referenceTo(state string) string { return referenceMark + strconv.FormatInt(digest(state), 36) }

func (r *record) canReferTo(row string) bool {
	return row == r.Current && len(row) >= minReferredBytes && r.Postings <= maxReferredPostings && !r.Unverified
}

func (r *record) refers() bool { return strings.HasPrefix(r.Current, referenceMark) }

// hasState reports whether a text is the record's current state, or the one to which it refers.
func (r *record) hasState(text string) bool {
	if r.refers() {
		return r.Current == referenceTo(text)
	}
	return r.Current == text
}

// resolveWith replaces the reference with a state, and reports false if it refers to another.
func (r *record) resolveWith(state string) bool {
	if r.Current != referenceTo(state) {
		return false
	}
	if r.Settled == r.Current {
		r.Settled = state
	}
	r.Current = state
	return true
}

// resolve replaces the references in records. The caller has locked the accounts, or reads from one snapshot.
func (s *store) resolve(ctx context.Context, tx *sql.Tx, records map[string]storedRecord) error {
	var ids []string
	for id, stored := range records {
		if stored.refers() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	rows, err := s.table.readAll(ctx, tx, nil, ids)
	if err != nil {
		return err
	}
	return s.resolveFrom(ctx, tx, records, rows)
}

// resolveFrom is resolve for a caller that has read the author's rows.
func (s *store) resolveFrom(ctx context.Context, tx *sql.Tx, records map[string]storedRecord, rows map[string]string) error {
	for id, stored := range records {
		if !stored.refers() {
			continue
		}
		if !stored.resolveWith(rows[id]) {
			replayed := s.detached(tx, id, record{})
			err := replayed.rebuild(ctx, stored.Opening)
			if failure, ok := errors.AsType[databaseError](err); ok {
				return failure
			}
			if err != nil || !stored.resolveWith(replayed.Current) {
				stored.err = errors.Join(fmt.Errorf("the state of account %q %w", id, errDamaged), err)
			}
		}
		records[id] = stored
	}
	return nil
}

// restoreReferred writes a state into the account's record, and reports false unless the record referred to that state.
func (s *store) restoreReferred(ctx context.Context, tx *sql.Tx, id, state string) (bool, error) {
	records, err := s.lockRecords(ctx, tx, []string{id})
	stored := records[id]
	if err != nil || !stored.resolveWith(state) {
		return false, err
	}
	return true, s.updateRecord(ctx, tx, id, stored.record)
}
