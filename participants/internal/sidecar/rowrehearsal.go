package sidecar

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file is rehearsal.go for a file with tables. It inserts, updates and deletes a row of each table, in one transaction that it
// rolls back, and makes the plan of each branch's sample.

// rowRehearsal has usable layouts, parents first.
type rowRehearsal struct {
	db      *sql.DB
	layouts []*layout
	// ids has the tried row of each table, and isDeletable whether it is invented and childless.
	ids         map[string]string
	isDeletable map[string]bool
}

func (r *rowRehearsal) run(ctx context.Context) error {
	first := r.layouts[0]
	for _, name := range slices.Sorted(maps.Keys(first.Branches)) {
		if t := first.Branches[name]; !t.isEmpty() && t.Sample != nil {
			if err := r.planSample(t); err != nil {
				first.findings.add(Obstacle, "branch %q would answer 400 to its sample: %v", name, err)
			}
		}
	}
	for _, l := range r.layouts {
		l.checkInserts()
	}
	var failed *layout
	failure, err := first.withoutCommit(ctx, r.db, func(tx *sql.Tx) error {
		return rehearsal{first, r.db}.asSidecar(ctx, tx, func() error {
			for _, failed = range r.layouts {
				if err := r.writeRow(ctx, tx, failed); err != nil {
					return err
				}
			}
			for _, failed = range slices.Backward(r.layouts) {
				if err := r.deleteRow(ctx, tx, failed); err != nil {
					return fmt.Errorf("delete a row: %w", err)
				}
			}
			return nil
		})
	})
	switch {
	case err != nil:
		return fmt.Errorf("try the writes: %w", err)
	case failure != nil && failed == nil:
		return fmt.Errorf("try the writes: %w", failure)
	case errors.Is(failure, errNoSample):
		failed.findings.add(Warning, "the writes to %q and the tables after it could not be tried: %v; check tables that have rows", failed.Table, failure)
	case failure != nil:
		failed.findings.add(Obstacle, "a write to %q has failed in a trial that was rolled back, so its rows could wait for ever: %v", failed.Table, failure)
	}
	return nil
}

// checkInserts finds the inserts that leave out a column which needs a value. It needs no sample.
func (l *layout) checkInserts() {
	for _, name := range slices.Sorted(maps.Keys(l.Branches)) {
		if l.Branches[name] == nil {
			continue
		}
		for _, row := range l.Branches[name].Rows {
			if row.Table != l.Table || row.Insert == nil {
				continue
			}
			for _, f := range l.fields {
				if _, isGiven := row.Insert[f.name]; !isGiven && f.needsValue() {
					l.findings.add(Obstacle, "branch %q would always answer 400: its insert into %q must give %q, which has no default that the sidecar can read as a constant", name, l.Table, f.name)
				}
			}
		}
	}
}

func (f *field) needsValue() bool {
	if f.mayBeDefaulted() {
		_, isKnown := f.constantDefault()
		return !isKnown && !f.CopyOnly
	}
	return !f.isCounter() && !f.takesDefault(state{}) && f.fitError("") != nil
}

func (r *rowRehearsal) planSample(t *template) error {
	encoded, err := json.Marshal(t.Sample)
	if err != nil {
		return err
	}
	payload, err := decodeObject(encoded)
	if err != nil {
		return err
	}
	written, err := t.evaluateRows(payload, time.Now())
	if err != nil {
		return err
	}
	edits := new(rowEdits)
	for _, l := range r.layouts {
		put(&edits.layouts, l.Table, l)
	}
	if err := errors.Join(t.checkPayload(payload, ""), edits.read(written)); err != nil {
		return err
	}
	return edits.complete(nil)
}

// writeRow inserts a row into an empty table, and then changes a row as the branches may.
func (r *rowRehearsal) writeRow(ctx context.Context, tx *sql.Tx, l *layout) error {
	ids, err := l.selectIDs(ctx, tx, " LIMIT 1")
	if err != nil {
		return err
	}
	own, isEmpty := rehearsal{l, r.db}, len(ids) == 0
	var given state
	if isEmpty {
		var id string
		id, given = r.invent(own)
		ids = []string{id}
	}
	put(&r.ids, l.Table, ids[0])
	put(&r.isDeletable, l.Table, isEmpty)
	row, err := own.sampleRow(ctx, tx, ids[0], isEmpty, given)
	if err != nil {
		return err
	}
	p := plan{Account: ids[0]}
	for _, f := range l.fields {
		if f.isCounter() && l.mayBePlanned(f) && f.fixedBy == "" {
			put(&p.Confirm, f.key, 1)
		} else if f.Replaceable {
			put(&p.Replace, f.key, replacement{To: f.text(row)})
		}
	}
	return own.changeRow(ctx, tx, row, p)
}

// deleteRow deletes an invented row if a branch may do that. A row that stays keeps its parents.
func (r *rowRehearsal) deleteRow(ctx context.Context, tx *sql.Tx, l *layout) error {
	if r.isDeletable[l.Table] && l.mayDelete() {
		return l.deleteRow(ctx, tx, r.ids[l.Table])
	}
	for _, k := range l.links {
		if k.parent != nil {
			delete(r.isDeletable, k.parent.Table)
		}
	}
	return nil
}

// invent returns an id and the values that make a row refer to the parents' tried rows.
func (r *rowRehearsal) invent(own rehearsal) (id string, given state) {
	parts := own.key.split(own.sampleID())
	for _, k := range own.links {
		if k.parent == nil || r.ids[k.parent.Table] == "" {
			continue
		}
		f, parent := own.linked(k.Columns[0]), r.ids[k.parent.Table]
		if i := slices.Index(own.key, f); i >= 0 {
			parts[i] = parent
		} else if value, isValid := f.canonical(parent); isValid {
			given.setText(f.key, replicated.NewValue(value))
		}
	}
	for _, f := range own.fields {
		if f.isCounter() && f.fixedBy != "" { // A quantity often has to be positive.
			given.setInteger(f.key, 1)
		}
	}
	return joinParts(parts), given
}

// mayDelete reports whether a branch can delete a row of a table.
func (c *Config) mayDelete() bool {
	return c.needsApp() != "" || slices.ContainsFunc(c.ownRows(), func(row *rowTemplate) bool { return row.Delete })
}

// ownRows returns the entries of all branches that name a table.
func (c *Config) ownRows() (rows []*rowTemplate) {
	for _, t := range c.Branches {
		if t != nil {
			rows = append(rows, slices.DeleteFunc(slices.Clone(t.Rows), func(row *rowTemplate) bool { return row.Table != c.Table })...)
		}
	}
	return rows
}

// rowPrivileges checks what inserts and deletes need. A missing privilege would fail a confirm.
func (c dataCheck) rowPrivileges(ctx context.Context) error {
	if c.dialect.Dialect == barrier.SQLite || !c.isMember() {
		return nil
	}
	err := c.probeInsert(ctx, Refusal, c.sql, slices.Concat(c.key, c.fields), "")
	if !c.mayDelete() {
		return err
	}
	return errors.Join(err, c.probe(ctx, Refusal, "DELETE ON "+c.sql.SQL(), "DELETE FROM "+c.sql.SQL()+" WHERE 1 = 0"),
		c.probe(ctx, Refusal, "UPDATE ON "+c.sql.SQL(), "SELECT 1 FROM "+c.sql.SQL()+" WHERE 1 = 0 FOR UPDATE"))
}
