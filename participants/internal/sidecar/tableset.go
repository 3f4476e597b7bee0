package sidecar

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file shows the accounts of a file with tables in those tables. An absent row reads as the empty state.

// tableSet implements projection.Table. Its ids are accounts, and those of its tables are the ids of rows.
type tableSet struct {
	db *sql.DB
	// all has parents before their children.
	all []*table
	// answer serves the questions of an adoption.
	answer func(ctx context.Context, name string) (json.RawMessage, error)
}

// named returns nil if the file does not list a table.
func (s *tableSet) named(name string) *table {
	if i := slices.IndexFunc(s.all, func(t *table) bool { return t.config.Table == name }); i >= 0 {
		return s.all[i]
	}
	return nil
}

// find returns no table for an account without a row.
func (s *tableSet) find(account string) (_ *table, id string) {
	name, id := rowOf(account)
	return s.named(name), id
}

func (s *tableSet) newEdits() *rowEdits {
	edits := new(rowEdits)
	for _, t := range s.all {
		put(&edits.layouts, t.config.Table, t.layout.Load())
	}
	return edits
}

func (s *tableSet) branch(name string) replicated.Branch[state, payload] {
	b := planBranch(func(current state, p payload) error {
		switch t, _ := s.find(p.Plan.Account); {
		case p.Plan.Part == 0:
			return errors.New("the plan was made for a file with one table")
		case isRowless(p.Plan.Account):
			return checkRowlessTry(current, p.Plan)
		case t == nil:
			return fmt.Errorf("the account %q has a table, but %w", p.Plan.Account, errOtherFile)
		default:
			return t.layout.Load().checkRowTry(current, p.Plan, name == adoptBranch)
		}
	})
	b.ClosesIf = func(p payload) bool { return p.Plan.deletes() }
	b.RequireGlobal = true
	return b
}

func (s *tableSet) readAll(ctx context.Context, tx *sql.Tx, accounts []string) (map[string]state, error) {
	found, ids := make(map[string]state, len(accounts)), map[*table][]string{}
	for _, account := range accounts {
		found[account] = state{}
		t, id := s.find(account)
		ids[t] = append(ids[t], id)
	}
	for _, t := range s.all {
		if len(ids[t]) == 0 {
			continue
		}
		rows, err := t.readAll(ctx, tx, ids[t])
		if err != nil {
			return nil, err
		}
		for id, row := range rows {
			row.setInteger(existsKey, 1)
			found[accountOf(t.config.Table, id)] = row
		}
	}
	return found, nil
}

// Complete implements projection.Table.
func (s *tableSet) Complete(account string, row, recorded state) state {
	switch t, id := s.find(account); {
	case !row.exists():
		recorded.setInteger(existsKey, 0)
	case recorded.exists():
		return t.Complete(id, row, recorded)
	case recorded.isDeleted():
		return row
	}
	return recorded // A row that no branch has inserted is the team's own until it is adopted.
}

// Opening implements projection.Table.
func (*tableSet) Opening(string, state) (state, error) {
	return state{}, errors.New("a file with tables adopts its rows in transactions")
}

// Write implements projection.Table. It deletes children before their parents, and then writes parents before their children.
func (s *tableSet) Write(ctx context.Context, tx *sql.Tx, changes []change) (map[string]error, error) {
	deleted, written := map[*table][]change{}, map[*table][]change{}
	for _, c := range changes {
		account := c.ID
		var t *table
		switch t, c.ID = s.find(account); {
		case t == nil && c.State.exists():
			return nil, fmt.Errorf("the account %q has a row, but %w", account, errOtherFile)
		case t == nil:
		case c.State.exists():
			written[t] = append(written[t], asWrite(c))
		case c.Before.exists() && c.Completed.exists():
			deleted[t] = append(deleted[t], c)
		}
	}
	rejected := map[string]error{}
	note := func(t *table, rejections map[string]error) {
		for id, cause := range rejections {
			rejected[accountOf(t.config.Table, id)] = early{cause}
		}
	}
	for _, t := range slices.Backward(s.all) {
		rejections, err := s.deleteRows(ctx, tx, t, deleted[t])
		if err != nil {
			return nil, err
		}
		note(t, rejections)
	}
	for _, t := range s.all {
		rejections, err := t.writeLinked(ctx, tx, written[t])
		if err != nil {
			return nil, err
		}
		note(t, rejections)
	}
	return rejected, nil
}

// asWrite turns the change of an absent row into an insert. An adoption keeps the values that it overwrites.
func asWrite(c change) change {
	if !c.Before.exists() {
		c.Before, c.Completed = nil, nil
	} else if !c.Completed.exists() {
		c.Overwrites = true
	}
	return c
}

// early is a rejection that the next postings may end. It keeps the text of its cause.
type early struct{ error }

func (e early) Unwrap() []error { return []error{e.error, projection.ErrEarly} }

// List implements projection.Rows.
func (s *tableSet) List(ctx context.Context, q bulk.Querier, after *string, limit int) (accounts []string, _ error) {
	tables := s.all
	if after != nil {
		t, id := s.find(*after)
		if t == nil {
			return nil, invalid("the cursor %.80q is no row of the file's tables", *after)
		}
		tables, after = tables[slices.Index(tables, t):], &id
	}
	for _, t := range tables {
		ids, err := t.List(ctx, q, after, limit-len(accounts))
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			accounts = append(accounts, accountOf(t.config.Table, id))
		}
		after = nil
	}
	return accounts, nil
}

// Admit implements projection.Rows.
func (s *tableSet) Admit(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, encoded string) error {
	if !replacesValues(encoded) {
		return nil
	}
	p, err := decodePlan(k, encoded)
	if err != nil {
		return err
	}
	if t, _ := s.find(p.Account); t != nil && !p.inserts() { // The planner has checked a new row as a whole.
		return t.layout.Load().admitPlan(ctx, tx, k, p)
	}
	return nil
}

// PostedNeedsRow implements projection.Rows.
func (*tableSet) PostedNeedsRow() bool { return false }

// Answer implements projection.Rows.
func (s *tableSet) Answer(ctx context.Context, names []string) (answers map[string]json.RawMessage, _ error) {
	for _, name := range names {
		answer, err := s.answer(ctx, name)
		if err != nil {
			return nil, err
		}
		if answer != nil {
			put(&answers, name, answer)
		}
	}
	return answers, nil
}

// differences is replicated.Table.Columns.
func (s *tableSet) differences(ctx context.Context, tx *sql.Tx, account string, recorded state) (stored, expected map[string]any, _ error) {
	rows, err := s.readAll(ctx, tx, []string{account})
	row := rows[account]
	if err != nil || !row.exists() || !recorded.exists() {
		return map[string]any{"row.exists": row.exists()}, map[string]any{"row.exists": recorded.exists()}, err
	}
	t, id := s.find(account)
	return t.differences(ctx, tx, id, recorded)
}
