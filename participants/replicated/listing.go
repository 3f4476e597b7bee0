package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file lists account ids in pages, for drift scans. Each table has its own cursor, which only the database compares,
// so tables and regions may have different collations.

// idPage is a page of a listing. An id may appear on several pages.
type idPage struct {
	IDs []string `json:"ids"`
	// Next is the cursor of the next page, or "" after the last.
	Next string `json:"next,omitempty"`
	// Total is the number of records. Only the first page of all accounts has it.
	Total int `json:"total,omitempty"`
}

// idCursor is a position in one of the package's tables.
type idCursor struct {
	After []byte `json:"after,omitempty"`
	Done  bool   `json:"done,omitempty"`
}

// ListAccounts serves package branch. It lists all accounts, or those with an entry that changed since a time.
func (s *store) ListAccounts(ctx context.Context, cursor string, changedSinceMillis, changedBeforeMillis int64) (any, error) {
	if changedSinceMillis > 0 {
		return s.listChanged(ctx, cursor, changedSinceMillis, changedBeforeMillis)
	}
	return s.listAll(ctx, cursor)
}

// listAll lists every account that has a record, an entry or a row.
func (s *store) listAll(ctx context.Context, cursor string) (page idPage, err error) {
	var at struct {
		Records, Entries idCursor
		Rows             rowCursor
	}
	if err := decodeCursor(cursor, &at); err != nil {
		return page, err
	}
	db := barrier.Reading(s.barrier.DB())
	recorded, err := s.nextIDs(ctx, db, "lockstep_account", "id", &at.Records)
	if err != nil {
		return page, err
	}
	used, err := s.nextIDs(ctx, db, "lockstep_entry", "account", &at.Entries)
	if err != nil {
		return page, err
	}
	rows, err := s.nextRows(ctx, db, &at.Rows)
	if err != nil {
		return page, err
	}
	onPage := setOf(recorded)
	strays, err := s.withoutRecord(ctx, db, slices.DeleteFunc(append(used, rows...), func(id string) bool { return onPage[id] }))
	if err != nil {
		return page, err
	}
	page.IDs = append(recorded, strays...)
	if cursor == "" {
		if err := db.QueryRowContext(ctx, s.dialect.Q("SELECT count(*) FROM lockstep_account WHERE participant = ?"), s.name).Scan(&page.Total); err != nil {
			return page, fmt.Errorf("count the accounts: %w", err)
		}
	}
	if !at.Records.Done || !at.Entries.Done || !at.Rows.Done {
		page.Next, err = encode(at)
	}
	return page, err
}

// entriesPerPage bounds the entries of a page's accounts, apart from its last one.
const entriesPerPage = 10_000

// nextIDs returns the next page of a column's distinct account ids, and advances the cursor.
func (s *store) nextIDs(ctx context.Context, q querier, table, column string, at *idCursor) ([]string, error) {
	if at.Done {
		return nil, nil
	}
	condition, args := "> ?", []any{s.name, string(at.After)}
	if at.After == nil {
		condition = ">= ?" // An altered row may have an empty id.
	}
	query := fmt.Sprintf("SELECT account FROM lockstep_entry WHERE "+s.ownRows()+" AND account %s ORDER BY account LIMIT 1 OFFSET %d", condition, entriesPerPage)
	last, err := selectIDs(ctx, q, s.dialect.Q(query), args...)
	if err != nil {
		return nil, fmt.Errorf("find the end of a page of accounts: %w", err)
	}
	bounded := len(last) > 0 && last[0] != "" // A cursor cannot point past the empty id.
	if bounded {
		condition += " AND " + column + " <= ?"
		args = append(args, last[0])
	}
	query = fmt.Sprintf("SELECT DISTINCT %[2]s FROM %[1]s WHERE "+s.ownRows()+" AND %[2]s %[3]s ORDER BY %[2]s LIMIT %[4]d", table, column, condition, accountsPerPage)
	ids, err := selectIDs(ctx, q, s.dialect.Q(query), args...)
	switch {
	case err != nil:
		return nil, fmt.Errorf("list the accounts in %s: %w", table, err)
	case len(ids) == accountsPerPage:
		at.After = []byte(ids[len(ids)-1])
	case bounded:
		at.After = []byte(last[0])
	default:
		at.Done = true
	}
	return ids, nil
}

// withoutRecord returns the accounts that are not in lockstep_account, sorted and distinct.
func (s *store) withoutRecord(ctx context.Context, q querier, ids []string) ([]string, error) {
	missing := setOf(ids)
	err := bulk.Select(ctx, q, s.records, "SELECT id FROM lockstep_account WHERE "+s.ownRows()+" AND id "+bulk.Keys, []any{s.name}, ids, func(rows *sql.Rows) error {
		var id string
		err := rows.Scan(&id)
		delete(missing, id)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("look for the records of %d accounts: %w", len(ids), err)
	}
	return slices.Sorted(maps.Keys(missing)), nil
}

// listChanged reads the index lockstep_entry_changed. Without beforeMillis it stops at the time of the first page, so that it ends under load.
func (s *store) listChanged(ctx context.Context, cursor string, sinceMillis, beforeMillis int64) (page idPage, err error) {
	var at struct {
		BeforeMillis int64
		States       [3]idCursor
	}
	at.BeforeMillis = cmp.Or(beforeMillis, time.Now().UnixMilli()+1)
	if err := decodeCursor(cursor, &at); err != nil {
		return page, err
	}
	more := false
	for i, state := range []string{pending, posted, voided} {
		position := &at.States[i]
		if position.Done {
			continue
		}
		ids, err := s.nextChanged(ctx, state, sinceMillis, at.BeforeMillis, position)
		if err != nil {
			return page, fmt.Errorf("list the recent %s entries: %w", state, err)
		}
		page.IDs = append(page.IDs, ids...)
		more = more || !position.Done
	}
	slices.Sort(page.IDs)
	page.IDs = slices.Compact(page.IDs)
	if more {
		page.Next, err = encode(at)
	}
	return page, err
}

// nextChanged returns the accounts of the next page of entries, and advances the cursor.
func (s *store) nextChanged(ctx context.Context, state string, from, before int64, at *idCursor) (ids []string, _ error) {
	clause, args, err := pageClause(state, from, before, string(at.After), accountsPerPage)
	if err != nil {
		return nil, err
	}
	var last entry
	query := s.dialect.Q("SELECT account, gid, branch_id, changed_ms FROM lockstep_entry WHERE " + s.ownRows() + " " + clause)
	err = sqlrows.Each(ctx, barrier.Reading(s.barrier.DB()), query, append([]any{s.name}, args...), func(rows *sql.Rows) error {
		err := rows.Scan(&last.Account, &last.Gid, &last.Branch, &last.changedMillis)
		ids = append(ids, last.Account)
		return err
	})
	at.After = fmt.Appendf(nil, holdID, last.Gid, last.Branch, last.changedMillis)
	at.Done = len(ids) < accountsPerPage
	return ids, err
}

func decodeCursor(cursor string, into any) error {
	if cursor == "" {
		return nil
	}
	if err := json.Unmarshal([]byte(cursor), into); err != nil {
		return fmt.Errorf("%w: cursor: %w", barrier.ErrInvalid, err)
	}
	return nil
}
