package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file writes the team's table. An update names only the columns that differ, so every other value stays as it is spelled.

type change = projection.Change[state]

// errOtherFile fails a call until this region has the file that made its plan. Leaving a value out would make the regions differ.
var errOtherFile = errors.New("this region's file does not list it; deploy the same file in every region")

// Write implements projection.Table.
func (t *table) Write(ctx context.Context, tx *sql.Tx, changes []change) (map[string]error, error) {
	l, rejected := t.layout.Load(), map[string]error{}
	return rejected, l.pastGuard(ctx, tx, func() error {
		for _, c := range changes {
			err := t.writeRow(ctx, tx, l, c)
			if isTolerated(c, err) {
				err = l.explainRejection(ctx, tx, c, err)
			}
			if isTolerated(c, err) {
				rejected[c.ID] = err
			} else if err != nil {
				return fmt.Errorf("write account %q to %s: %w", c.ID, l.Table, err)
			}
		}
		return nil
	})
}

func (t *table) writeRow(ctx context.Context, tx *sql.Tx, l *layout, c change) error {
	switch unknown := l.unknownKeyOf(c.State); {
	case l.isIDAccount(c.ID):
		return nil
	case unknown != "":
		return fmt.Errorf("column %q has a value, but %w", describeKey(unknown), errOtherFile)
	case c.Before == nil:
		return l.insert(ctx, tx, c)
	}
	return t.update(ctx, tx, l, c)
}

// isTolerated applies projection.Change.Exact.
func isTolerated(c change, err error) bool { return !c.Exact && errors.Is(err, errRejected) }

// takesDefault reports whether a new row leaves the column to the database.
func (f *field) takesDefault(s state) bool {
	return !f.isAdopted(s) || f.CopyOnly && f.text(s) == "" && f.sql.NotNull && f.sql.HasDefault
}

// newRow returns the columns and the arguments of an insert.
func (l *layout) newRow(id string, shown state) (columns []*field, args []any, _ error) {
	columns, args = slices.Clone(l.key), l.key.arguments(id)
	for _, f := range l.fields {
		arg := f.argumentOf(shown)
		if f.takesDefault(shown) {
			continue
		}
		if arg == nil && f.sql.NotNull {
			return nil, nil, fmt.Errorf("%w: %w", errRejected, f.fitError(""))
		}
		columns = append(columns, f)
		args = append(args, arg)
	}
	return columns, args, nil
}

func (l *layout) insert(ctx context.Context, tx *sql.Tx, c change) error {
	if err := l.key.check(c.ID); err != nil {
		return err
	}
	shown := l.show(c.State)
	columns, args, err := l.newRow(c.ID, shown)
	if err != nil {
		return err
	}
	row := map[*field]any{}
	for i, f := range columns {
		row[f] = args[i]
	}
	if err := l.requireParents(ctx, tx, row, true); err != nil {
		return err
	}
	return l.write(ctx, tx, rowWrite{
		table: l.sql, statement: insertInto(l.sql, columns) + " VALUES (" + placeholderList(columns) + ")", columns: columns, args: args,
		mayBeRejected: !c.Exact,
		isWritten:     func() (bool, error) { return l.hasValues(ctx, tx, c.ID, shown, nil) },
	})
}

// insertInto starts an INSERT that also sets identity columns.
func insertInto(t *catalog.Table, columns []*field) string {
	start := "INSERT INTO " + t.SQL() + " (" + quotedList(columns) + ")"
	if t.Dialect == barrier.PostgreSQL {
		return start + " OVERRIDING SYSTEM VALUE"
	}
	return start
}

// hasValues reports whether an account's row exists, and has some columns of a shown state.
func (l *layout) hasValues(ctx context.Context, tx *sql.Tx, id string, shown state, columns []*field) (bool, error) {
	rows, err := l.readRows(ctx, tx, []string{id})
	if err != nil {
		return false, fmt.Errorf("read the row again: %w", err)
	}
	row, exists := rows[id]
	return exists && !slices.ContainsFunc(columns, func(f *field) bool { return !f.matches(row, shown) }), nil
}

// update writes every column that the database takes, and returns the first rejection.
func (t *table) update(ctx context.Context, tx *sql.Tx, l *layout, c change) (rejection error) {
	shown := l.show(c.State)
	var differing, stamped []*field
	for _, f := range l.fields {
		switch {
		case !f.isOwned(shown) || f.isUnreadable(shown):
		case !f.matches(*c.Before, shown):
			differing = append(differing, f)
		case f.sql.Stamped: // Naming a stamped column keeps its value.
			stamped = append(stamped, f)
		}
	}
	if rejection = t.setColumns(ctx, tx, l, c, shown, differing, stamped); !isTolerated(c, rejection) {
		return rejection
	}
	// Counters are written together, because a constraint may compare them.
	groups := [][]*field{slices.DeleteFunc(slices.Clone(differing), isDescriptive)}
	for _, f := range differing {
		if isDescriptive(f) {
			groups = append(groups, []*field{f})
		}
	}
	for _, group := range groups {
		if len(group) == len(differing) {
			continue
		}
		if err := t.setColumns(ctx, tx, l, c, shown, group, stamped); err != nil && !isTolerated(c, err) {
			return err
		}
	}
	return rejection
}

// setColumns writes all of some differing columns, or none.
func (t *table) setColumns(ctx context.Context, tx *sql.Tx, l *layout, c change, shown state, differing, stamped []*field) error {
	if len(differing) == 0 {
		return nil
	}
	var replaced []*field
	for _, f := range differing {
		if isDescriptive(f) {
			if err := l.requireStorable(ctx, tx, f, f.text(shown)); err != nil {
				return err
			}
			if err := l.requireParentsOf(ctx, tx, f, f.text(shown), true); err != nil {
				return err
			}
		}
		if isAdoption := !f.isAdopted(*c.Completed) && !f.hasDefault(*c.Before); c.Overwrites || isAdoption {
			replaced = append(replaced, f)
		}
	}
	if err := l.set(ctx, tx, c.ID, shown, slices.Concat(differing, stamped)); err != nil {
		return err
	}
	return t.keepReplaced(ctx, tx, l, c, replaced)
}

func isDescriptive(f *field) bool { return !f.isCounter() }

func (l *layout) set(ctx context.Context, tx *sql.Tx, id string, shown state, columns []*field) error {
	var args []any
	for _, f := range columns {
		args = append(args, f.argumentOf(shown))
	}
	return l.write(ctx, tx, rowWrite{
		table: l.sql, statement: "UPDATE " + l.sql.SQL() + " SET " + joinEach(columns, ", ", (*field).equals) + " WHERE " + l.key.equals(),
		columns: columns, args: append(args, l.key.arguments(id)...), isUpdate: true,
		mayBeRejected: !l.hasUniqueKey || l.mayRejectCounters || slices.ContainsFunc(columns, isDescriptive),
		isWritten:     func() (bool, error) { return l.hasValues(ctx, tx, id, shown, columns) },
	})
}

// posted is replicated.Table.Posted.
func (t *table) posted(ctx context.Context, tx *sql.Tx, branches []replicated.PostedBranch) error {
	l := t.layout.Load()
	lacksRow, err := l.missingParents(ctx, tx, branches)
	if err != nil {
		return err
	}
	for _, b := range branches {
		err := l.appendHistory(ctx, tx, b, lacksRow[b.Account])
		if err == nil && b.Name == closeBranch {
			err = t.eraseReplaced(ctx, tx, l, b.Account)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
