package sidecar

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file tries each branch on the team's tables, in a transaction that it rolls back.
// It finds what no list of features could: whatever makes the database fail, skip or alter the sidecar's writes.

// errNoSample means that the invented values do not suit the table. It says nothing against the branch.
var errNoSample = errors.New("no sample fits")

// rehearsal adds to the findings of a layout that is not in use.
type rehearsal struct {
	*layout
	db *sql.DB
}

func (r rehearsal) run(ctx context.Context) error {
	if r.findings.refusal() != nil { // Its tables may not even roll back.
		return nil
	}
	ids, err := r.selectIDs(ctx, r.db, " LIMIT 1")
	if err != nil {
		return err
	}
	isEmpty := len(ids) == 0
	if isEmpty {
		ids = []string{r.sampleID()}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Branches)) {
		p := r.planFor(name, ids[0])
		failure, err := r.withoutCommit(ctx, r.db, func(tx *sql.Tx) error { return r.post(ctx, tx, p, isEmpty) })
		if err != nil {
			return fmt.Errorf("try branch %q: %w", name, err)
		}
		r.report(name, failure)
	}
	return nil
}

func (r rehearsal) report(branch string, failure error) {
	isAllowed := len(r.AllowConstraints) > 0 && sqlformat.IsRejectedValue(failure)
	switch {
	case failure == nil:
	case errors.Is(failure, errNoSample), isAllowed:
		r.findings.add(Warning, "branch %q could not be tried: %v; check a table that has rows, and give the branch a sample payload", branch, failure)
	default:
		r.findings.add(Obstacle, "branch %q has failed in a trial that was rolled back, so its transactions could stay half posted: %v", branch, failure)
	}
}

// planFor reports a sample payload whose plan is invalid, and then returns anyPlan.
func (r rehearsal) planFor(branch, account string) plan {
	t := r.Branches[branch]
	if t.isEmpty() {
		return r.anyPlan(t, account)
	}
	payload, err := r.samplePayload(t, account)
	var p plan
	if err == nil {
		p, err = r.evaluatePlan(t, payload)
	}
	if err != nil && t.Sample == nil {
		r.findings.add(Warning, "the check found no payload for branch %q, so its plan was not tried; give it one under the key sample", branch)
		return r.anyPlan(t, account)
	}
	if err == nil {
		p, err = r.complete(p, account)
	}
	if err != nil {
		shown, encodingErr := json.Marshal(payload)
		r.findings.add(Obstacle, "branch %q would answer 400 to the payload %s: %v. Correct the plan, or give the branch a typical payload under the key sample",
			branch, shown, errors.Join(err, encodingErr))
		return r.anyPlan(t, account)
	}
	return p
}

func (r rehearsal) evaluatePlan(t *template, payload map[string]any) (plan, error) {
	written, err := t.evaluate(payload)
	if err != nil {
		return plan{}, err
	}
	p, err := r.planOf(written)
	switch {
	case err != nil:
		return p, err
	case p.Refuse != "":
		return p, fmt.Errorf("it is refused: %s", p.Refuse)
	}
	return p, r.checkAppend(p.Append)
}

// post makes the writes of a try and its confirm.
func (r rehearsal) post(ctx context.Context, tx *sql.Tx, p plan, isEmpty bool) error {
	return r.asSidecar(ctx, tx, func() error {
		row, err := r.sampleRow(ctx, tx, p.Account, isEmpty, state{})
		if err != nil {
			return err
		}
		if err := r.changeRow(ctx, tx, row, p); err != nil {
			return err
		}
		return r.appendRows(ctx, tx, p)
	})
}

// asSidecar runs writes with the settings of the sidecar's own transactions.
func (r rehearsal) asSidecar(ctx context.Context, tx *sql.Tx, write func() error) error {
	setUp := map[barrier.Dialect]string{barrier.PostgreSQL: "SET CONSTRAINTS ALL IMMEDIATE", barrier.SQLite: createWriter}[r.dialect.Dialect]
	if setUp != "" {
		if _, err := tx.ExecContext(ctx, setUp); err != nil {
			return err
		}
	}
	return r.pastGuard(ctx, tx, write)
}

func (r rehearsal) sampleID() string {
	parts := make([]sql.NullString, len(r.key))
	for i, f := range r.key {
		parts[i] = sql.NullString{String: f.plain(f.sampleValue()), Valid: true}
	}
	return r.key.join(parts)
}

// sampleRow inserts the row if the table is empty. It invents the values that row lacks.
func (r rehearsal) sampleRow(ctx context.Context, tx *sql.Tx, id string, isEmpty bool, row state) (state, error) {
	if isEmpty {
		for _, f := range r.fields {
			if mayBeLeftOut := !f.sql.NotNull || f.CopyOnly && f.sql.HasDefault; isDescriptive(f) && !mayBeLeftOut && row.Texts[f.key] == "" {
				row.setText(f.key, replicated.NewValue(f.sampleValue()))
			}
			row.markAdopted(f.column)
		}
		err := r.insert(ctx, tx, change{ID: id, State: row})
		if isBadSample := errors.Is(err, errRejected) || errors.Is(err, barrier.ErrInvalid); isBadSample && !errors.Is(err, errSkipped) {
			return row, fmt.Errorf("%w: the table is empty, and takes no invented row: %w", errNoSample, err)
		} else if err != nil {
			return row, fmt.Errorf("insert a row: %w", err)
		}
	}
	rows, err := r.readRows(ctx, tx, []string{id})
	if err != nil {
		return row, err
	}
	row, exists := rows[id]
	if !exists {
		return row, fmt.Errorf("%w: the row %.80q cannot be read as an account", errNoSample, id)
	}
	for _, f := range r.fields {
		if err := f.requireReadable(row); err != nil {
			return row, fmt.Errorf("%w: %w", errNoSample, err)
		}
		row.markAdopted(f.column)
	}
	return row, nil
}

// changeRow writes each column that the plan names. It keeps a column's value if the row's try would be refused.
func (r rehearsal) changeRow(ctx context.Context, tx *sql.Tx, row state, p plan) error {
	if r.checkCounters(row, p) == nil {
		row.add(p.Try, 1)
		row.add(p.Confirm, 1)
	}
	var columns []*field
	for _, f := range r.fields {
		replaced, isReplaced := p.Replace[f.key]
		if isReplaced || p.addsTo(f.column) {
			columns = append(columns, f)
		}
		if !isReplaced {
			continue
		}
		if err := r.requireStorable(ctx, tx, f, replaced.To); err == nil {
			row.setText(f.key, replicated.NewValue(replaced.To))
		} else if !errors.Is(err, errRejected) {
			return err
		}
	}
	if len(columns) == 0 {
		return nil
	}
	shown := r.show(row)
	if err := r.set(ctx, tx, p.Account, shown, columns); err != nil {
		return fmt.Errorf("update the row %.80q: %w", p.Account, err)
	}
	if isKept, err := r.hasValues(ctx, tx, p.Account, shown, columns); err != nil || isKept {
		return err
	}
	return fmt.Errorf("the row %.80q has other values than the sidecar has written to %s; no trigger may change those columns", p.Account, quotedList(columns))
}

func (r rehearsal) appendRows(ctx context.Context, tx *sql.Tx, p plan) error {
	k := barrier.BranchKey{Gid: "check" + rand.Text()[:8], Branch: "01"}
	if err := r.admitHistory(ctx, tx, k, p); errors.Is(err, errRejected) {
		return fmt.Errorf("%w: %w", errNoSample, err)
	} else if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(p.Append)) {
		if err := r.appendRow(ctx, tx, name, k, p.Account, p.Append[name]); err != nil {
			return fmt.Errorf("append to %s: %w", name, err)
		}
	}
	return nil
}
