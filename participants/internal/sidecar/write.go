package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file writes the team's table. An update names only the columns that differ, so every other value stays as it is spelled.

type change = projection.Change[state]

// errOtherFile fails a call until this region has the file that made its plan. Leaving a value out would make the regions differ.
var errOtherFile = errors.New("this region's file does not list it; deploy the same file in every region")

// Write implements projection.Table.
func (t *table) Write(ctx context.Context, tx *sql.Tx, changes []change) error {
	l := t.layout.Load()
	return l.pastGuard(ctx, tx, func() (err error) {
		for _, c := range changes {
			switch unknown := l.unknownKeyOf(c.State); {
			case l.isIDAccount(c.ID):
			case unknown != "":
				err = fmt.Errorf("column %q has a value, but %w", describeKey(unknown), errOtherFile)
			case c.Before == nil:
				c.Exact = c.Exact || l.historyNeedsRow
				err = t.tolerate(c, l.insert(ctx, tx, c))
			default:
				err = t.update(ctx, tx, l, c)
			}
			if err != nil {
				return fmt.Errorf("write account %q to %s: %w", c.ID, l.Table, err)
			}
		}
		return nil
	})
}

// tolerate applies projection.Change.Exact.
func (t *table) tolerate(c change, err error) error {
	if c.Exact || !errors.Is(err, errRejected) {
		return err
	}
	t.log.Warn("a row lacks a committed value, which its record keeps; remove the cause, and run lockstep drift run", "account", c.ID, "cause", err)
	return nil
}

// takesDefault reports whether a new row leaves the column to the database.
func (f *field) takesDefault(s state) bool {
	return !f.isAdopted(s) || f.CopyOnly && f.text(s) == "" && f.sql.NotNull && f.sql.HasDefault
}

func (l *layout) insert(ctx context.Context, tx *sql.Tx, c change) error {
	if err := l.key.check(c.ID); err != nil {
		return err
	}
	shown, columns, args := l.show(c.State), slices.Clone(l.key), l.key.arguments(c.ID)
	for _, f := range l.fields {
		arg := f.argumentOf(shown)
		if f.takesDefault(shown) {
			continue
		}
		if arg == nil && f.sql.NotNull {
			return fmt.Errorf("%w: %w", errRejected, f.fitError(""))
		}
		columns = append(columns, f)
		args = append(args, arg)
	}
	row := map[*field]any{}
	for i, f := range columns {
		row[f] = args[i]
	}
	if err := l.requireParents(ctx, tx, row); err != nil {
		return err
	}
	overriding := ""
	if l.dialect.Dialect == barrier.PostgreSQL {
		overriding = " OVERRIDING SYSTEM VALUE"
	}
	run := l.attempt
	if c.Exact {
		run = bulk.Exec
	}
	return run(ctx, tx, l.ownStatement("INSERT INTO "+l.sql.SQL()+" ("+quotedList(columns)+")"+overriding+" VALUES ("+placeholderList(columns)+")"), args...)
}

func (t *table) update(ctx context.Context, tx *sql.Tx, l *layout, c change) error {
	shown := l.show(c.State)
	var columns, replaced []*field
	for _, f := range l.fields {
		differs := !f.matches(*c.Before, shown)
		if !f.isOwned(shown) || f.isUnreadable(shown) || !differs && !f.sql.Stamped { // Naming a stamped column keeps its value.
			continue
		}
		if !f.isCounter() {
			if rejection := l.requireStorable(ctx, tx, f, f.text(shown)); rejection != nil {
				if err := t.tolerate(c, rejection); err != nil {
					return err
				}
				continue
			}
		}
		columns = append(columns, f)
		if isAdoption := !f.isAdopted(*c.Completed) && !f.hasDefault(*c.Before); differs && (c.Overwrites || isAdoption) {
			replaced = append(replaced, f)
		}
	}
	if err := t.keepReplaced(ctx, tx, l, c, replaced); err != nil {
		return err
	}
	err := l.set(ctx, tx, c.ID, shown, columns)
	if err == nil || t.tolerate(c, err) != nil {
		return err
	}
	return l.set(ctx, tx, c.ID, shown, slices.DeleteFunc(columns, isDescriptive))
}

func isDescriptive(f *field) bool { return !f.isCounter() }

func (l *layout) set(ctx context.Context, tx *sql.Tx, id string, shown state, columns []*field) error {
	if len(columns) == 0 {
		return nil
	}
	var args []any
	for _, f := range columns {
		args = append(args, f.argumentOf(shown))
	}
	run := bulk.Exec
	if !l.hasUniqueKey || slices.ContainsFunc(columns, isDescriptive) { // It also fails if a second row has got the id since the read.
		run = l.attempt
	}
	statement := l.ownStatement("UPDATE " + l.sql.SQL() + " SET " + joinEach(columns, ", ", (*field).equals) + " WHERE " + l.key.equals())
	return run(ctx, tx, statement, append(args, l.key.arguments(id)...)...)
}

// posted is replicated.Table.Posted.
func (t *table) posted(ctx context.Context, tx *sql.Tx, branches []replicated.PostedBranch) error {
	l := t.layout.Load()
	for _, b := range branches {
		err := l.appendHistory(ctx, tx, b)
		if err == nil && b.Name == closeBranch {
			err = t.eraseReplaced(ctx, tx, l, b.Account)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
