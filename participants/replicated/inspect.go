package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"math"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// Held implements branch.Holder.
func (s *store) Held(ctx context.Context, db *sql.DB, keys []barrier.BranchKey) (map[barrier.BranchKey]branch.Held, error) {
	found, err := s.entries(ctx, db, keys)
	held := map[barrier.BranchKey]branch.Held{}
	for _, k := range keys {
		if e := found[k]; e.State == pending && !e.damaged {
			held[k] = e.Held
		}
	}
	return held, err
}

// ClientHolds serves package branch. It reports which open holds were made by a client's own try.
func (s *store) ClientHolds(ctx context.Context, keys []barrier.BranchKey) (map[barrier.BranchKey]bool, error) {
	byClient := map[barrier.BranchKey]bool{}
	err := s.readEntries(ctx, s.barrier.DB(), keys, func(e entry) { byClient[e.key()] = e.State == pending && e.ByClient })
	return byClient, err
}

// Inspect implements branch.Inspectable.
func (s *store) Inspect(ctx context.Context, db *sql.DB, keys []barrier.BranchKey) ([]json.RawMessage, error) {
	found, err := s.entries(ctx, db, keys)
	if err != nil {
		return nil, err
	}
	out := make([]json.RawMessage, len(keys))
	for i, k := range keys {
		if found[k].folded { // Package branch reports it as forgotten.
			continue
		}
		if out[i], err = json.Marshal(found[k].inspection()); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// inspection describes an entry in the drift protocol's double-entry form, with an unnamed counter-account.
type inspection struct {
	State   string        `json:"state"`
	Legs    []leg         `json:"legs,omitempty"`
	Entries []branch.Held `json:"entries,omitempty"`
	// Account is set for a voided entry.
	Account string `json:"account,omitempty"`
	// Damaged is a row that does not match its checksum.
	Damaged *damagedEntry `json:"damaged,omitempty"`
}

// damagedEntry is a row as it is stored. Computed is the checksum of its other columns.
type damagedEntry struct {
	entry
	Checksum int64 `json:"checksum,string"`
	Computed int64 `json:"computed,string"`
}

type leg struct {
	Debit    string `json:"debit,omitempty"`
	Credit   string `json:"credit,omitempty"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency"`
}

func (e entry) inspection() inspection {
	if e.damaged {
		// The row does not prove that the branch ended. The reconciler ends it again from the journal, which rewrites the row.
		return inspection{State: pending, Damaged: &damagedEntry{e, e.badChecksum, e.checksum()}}
	}
	if e.State == voided {
		return inspection{State: voided, Account: e.Account}
	}
	if e.State != posted {
		return inspection{State: e.State}
	}
	only := leg{Credit: e.Account, Amount: e.Amount, Currency: e.Currency}
	if e.Debit {
		only.Debit, only.Credit = e.Account, ""
	}
	return inspection{State: posted, Legs: []leg{only}, Entries: []branch.Held{e.Held, {Amount: e.Amount, Currency: e.Currency, Debit: !e.Debit}}}
}

// EndedAs implements branch.Restorable.
func (s *store) EndedAs(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) (string, error) {
	e, err := s.entry(ctx, tx, k, s.forUpdate())
	if err != nil || e.damaged {
		return "", err
	}
	return map[string]string{posted: barrier.OpConfirm, voided: barrier.OpCancel}[e.State], nil
}

// OpenHolds implements branch.Restorable.
func (s *store) OpenHolds(ctx context.Context, db *sql.DB, before int64, after string, limit int) ([]branch.OpenHold, error) {
	return s.page(ctx, db, pending, math.MinInt64, before, after, limit)
}

// PostedHolds implements branch.Restorable.
func (s *store) PostedHolds(ctx context.Context, db *sql.DB, from, before int64, after string, limit int) ([]branch.OpenHold, error) {
	return s.page(ctx, db, posted, from, before, after, limit)
}

// holdID contains the sort key of an entry, so paging continues even if that entry has ended.
const holdID = "%q/%q@%d"

// pageClause returns the conditions for a page of entries in the order of time.
func pageClause(state string, from, before int64, after string, limit int) (clause string, args []any, _ error) {
	var last barrier.BranchKey
	if after != "" {
		if _, err := fmt.Sscanf(after, holdID, &last.Gid, &last.Branch, &from); err != nil {
			return "", nil, fmt.Errorf("%w: after: %q is not the id of a hold: %w", barrier.ErrInvalid, after, err)
		}
	}
	return `AND state = ? AND changed_ms >= ? AND changed_ms < ? AND (changed_ms, gid, branch_id) > (?, ?, ?)
		ORDER BY changed_ms, gid, branch_id LIMIT ?`, []any{state, from, before, from, last.Gid, last.Branch, limit}, nil
}

// page lists entries by time.
func (s *store) page(ctx context.Context, db *sql.DB, state string, from, before int64, after string, limit int) ([]branch.OpenHold, error) {
	clause, args, err := pageClause(state, from, before, after, limit)
	if err != nil {
		return nil, err
	}
	out := []branch.OpenHold{}
	err = s.eachEntry(ctx, db, clause, args, func(e entry) {
		out = append(out, branch.OpenHold{ID: fmt.Sprintf(holdID, e.Gid, e.Branch, e.changedMillis), BranchKey: e.key(), Held: e.Held, Since: e.changedMillis})
	})
	return out, err
}
