package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file writes rows of which none can be written first: those that have exchanged unique values, and those that refer to each
// other. A replica can get all steps that have led there at once.

// writeLinked is Write for a table of a file with tables. Updates come first, because they may free a value for an insert.
func (t *table) writeLinked(ctx context.Context, tx *sql.Tx, changes []change) (map[string]error, error) {
	if len(changes) == 0 {
		return nil, nil
	}
	isInsert := func(c change) bool { return c.Before == nil }
	updates := slices.DeleteFunc(slices.Clone(changes), isInsert)
	inserts := slices.DeleteFunc(changes, func(c change) bool { return !isInsert(c) })
	rejected, err := t.Write(ctx, tx, updates)
	if err != nil {
		return nil, err
	}
	if inserts, err = t.layout.Load().insertTogether(ctx, tx, inserts); err != nil {
		return nil, err
	}
	rejectedInserts, err := t.Write(ctx, tx, inserts)
	if err != nil {
		return nil, err
	}
	maps.Copy(rejected, rejectedInserts)
	if err := t.insertUnlinked(ctx, tx, among(inserts, rejected, true)); err != nil {
		return nil, err
	}
	// Each round leaves out the rows that have another problem.
	for stuck := among(updates, rejected, true); len(stuck) > 1; {
		still, err := t.exchange(ctx, tx, stuck)
		if err != nil {
			return nil, fmt.Errorf("exchange the unique values of %d rows of %s: %w", len(stuck), t.config.Table, err)
		}
		if len(still) == 0 {
			maps.DeleteFunc(rejected, func(id string, _ error) bool {
				return slices.ContainsFunc(stuck, func(c change) bool { return c.ID == id })
			})
			break
		}
		stuck = among(stuck, still, false)
	}
	return rejected, nil
}

// insertUnlinked inserts rejected rows without their references to the same table, which may form a circle. They still wait for those.
func (t *table) insertUnlinked(ctx context.Context, tx *sql.Tx, inserts []change) error {
	l := t.layout.Load()
	var unlinked []change
	for _, c := range inserts {
		texts := maps.Clone(c.State.Texts)
		for _, k := range l.links {
			if f := l.linked(k.Columns[0]); k.parent == l.Config && f.argument("") == nil && !f.sql.NotNull {
				delete(texts, f.key)
			}
		}
		if len(texts) < len(c.State.Texts) {
			c.State.Texts = texts
			unlinked = append(unlinked, c)
		}
	}
	if len(unlinked) == 0 {
		return nil
	}
	_, err := t.Write(ctx, tx, unlinked) // A row that is rejected again keeps its first cause.
	return err
}

// among returns the changes that are rejected, or those that are not.
func among(changes []change, rejected map[string]error, isRejected bool) []change {
	return slices.DeleteFunc(slices.Clone(changes), func(c change) bool { return (rejected[c.ID] != nil) != isRejected })
}

// exchange writes all of some rows, or returns rejections and changes nothing. No other transaction sees a vacated value.
func (t *table) exchange(ctx context.Context, tx *sql.Tx, changes []change) (map[string]error, error) {
	l := t.layout.Load()
	if _, err := tx.ExecContext(ctx, "SAVEPOINT lockstep_exchange"); err != nil {
		return nil, err
	}
	vacated := slices.Clone(changes)
	err := l.pastGuard(ctx, tx, func() (err error) {
		for i, c := range changes {
			if vacated[i].Before, err = l.vacate(ctx, tx, c); err != nil {
				return err
			}
			vacated[i].Overwrites = false
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	rejected, err := t.Write(ctx, tx, vacated)
	if err == nil && len(rejected) > 0 {
		_, err = tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT lockstep_exchange")
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, "RELEASE SAVEPOINT lockstep_exchange")
	}
	return rejected, err
}

// vacate gives the changed unique columns of a row NULL or a random text, where they admit that. It returns the row as it then is.
func (l *layout) vacate(ctx context.Context, tx *sql.Tx, c change) (*state, error) {
	row := state{Columns: c.Before.Columns, Texts: maps.Clone(c.Before.Texts)}
	for _, f := range l.fields {
		if !l.isUnique(f) || f.matches(row, c.State) || l.isReference(f) && f.sql.NotNull {
			continue
		}
		written, err := l.setAny(ctx, tx, c.ID, f, f.placeholders(f.text(row))...)
		if err != nil {
			return nil, err
		}
		if written != nil {
			row.copyColumn(f.column, *written)
		}
	}
	return &row, nil
}

// setAny gives a row's column the first of some values that the database admits. It returns that as a state, or nil if there is none.
func (l *layout) setAny(ctx context.Context, tx *sql.Tx, id string, f *field, values ...string) (*state, error) {
	for _, value := range values {
		if f.fitError(value) != nil {
			continue
		}
		var written state
		written.setText(f.key, replicated.NewValue(value))
		if err := l.set(ctx, tx, id, written, []*field{f}); !errors.Is(err, errRejected) {
			return &written, err
		}
	}
	return nil, nil
}

// warnOfExchanges names the unique columns that have no placeholder.
func (l *layout) warnOfExchanges() {
	for _, f := range l.fields {
		hasForeignKey := slices.ContainsFunc(l.sql.ForeignKeys, func(key *catalog.ForeignKey) bool { return slices.Contains(key.Columns, f.sql.Name) })
		isFraction := f.Type == numberType && f.sql.Class != catalog.Integer
		hasRange := f.Type != textType && len(f.checks) > 0
		isRestricted := hasForeignKey || f.sql.Labels != nil || f.Type == booleanType || isFraction || hasRange
		if f.Replaceable && f.sql.NotNull && isRestricted && l.isUnique(f) {
			l.findings.add(Obstacle, "two rows that exchange their values of %q could wait for ever in another region; let the column be NULL, or remove replaceable", f.name)
		}
	}
}

func (l *layout) isUnique(f *field) bool {
	return slices.ContainsFunc(l.links, func(k link) bool { return k.parent == nil && slices.Contains(k.Columns, f.name) })
}
