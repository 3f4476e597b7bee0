package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// This file deletes rows. A row waits while a child in this region still refers to it: that child has moved or was deleted in a
// posting that has not arrived, and a cascade would remove or change it.

// deleteRows returns the rejections by id.
func (s *tableSet) deleteRows(ctx context.Context, tx *sql.Tx, t *table, changes []change) (map[string]error, error) {
	if len(changes) == 0 {
		return nil, nil
	}
	l, rejected := t.layout.Load(), map[string]error{}
	return rejected, l.pastGuard(ctx, tx, func() error {
		for _, c := range changes {
			err := t.forgetReplaced(ctx, tx, l, c.ID)
			if err == nil {
				err = s.requireChildless(ctx, tx, l, c.ID)
			}
			if err == nil {
				err = l.deleteRow(ctx, tx, c.ID)
			}
			if isTolerated(c, err) {
				rejected[c.ID] = fmt.Errorf("the deleted row is still there: %w", err)
				err = l.blank(ctx, tx, c)
			}
			if err != nil {
				return fmt.Errorf("delete row %q of %s: %w", c.ID, l.Table, err)
			}
		}
		return nil
	})
}

// blank empties the descriptive columns of a deleted row that must wait, as far as the database admits. That erases its values
// early, and ends the wait of deleted rows that refer to each other.
func (l *layout) blank(ctx context.Context, tx *sql.Tx, c change) error {
	for _, f := range l.fields {
		wouldDangle := l.isReference(f) && f.argument("") != nil // SQLite may check that only at the commit.
		if f.isCounter() || f.matches(*c.Before, state{}) || wouldDangle {
			continue
		}
		values := []string{""}
		if l.isUnique(f) && !l.isReference(f) { // The row that has taken its value may be the one that it waits for.
			values = append(values, f.placeholders(f.text(*c.Before))...)
		}
		if _, err := l.setAny(ctx, tx, c.ID, f, values...); err != nil {
			return err
		}
	}
	return nil
}

// requireChildless locks the row first, so that a foreign key holds back any new child until the delete has ended.
func (s *tableSet) requireChildless(ctx context.Context, tx *sql.Tx, l *layout, id string) error {
	locking := " FOR UPDATE"
	if l.dialect.Dialect == barrier.SQLite {
		locking = ""
	}
	if _, err := hasRow(ctx, tx, l.dialect.Q("SELECT 1 FROM "+l.sql.SQL()+" WHERE "+l.key.equals()+locking), l.key.arguments(id)...); err != nil {
		return fmt.Errorf("lock the row: %w", err)
	}
	for _, t := range s.all {
		child := t.layout.Load()
		for _, k := range child.links {
			if k.parent != l.Config {
				continue
			}
			others, err := child.referringTo(ctx, tx, k, id, locking)
			if err != nil {
				return err
			}
			for _, other := range others {
				if child != l || other != id {
					return fmt.Errorf("%w: row %q of %s refers to it", errRejected, other, child.Table)
				}
			}
		}
	}
	return nil
}

// referringTo returns up to two rows whose reference has a parent's id.
func (l *layout) referringTo(ctx context.Context, tx *sql.Tx, k link, parent, locking string) ([]string, error) {
	f := l.linked(k.Columns[0])
	value, isValid := f.canonical(parent)
	if !isValid || f.fitError(value) != nil {
		return nil, nil
	}
	if l.dialect.Dialect != barrier.MySQL { // Only MySQL needs a lock to see the newest rows.
		locking = ""
	}
	return l.selectIDs(ctx, tx, " AND "+f.equals()+" LIMIT 2"+locking, f.argument(value))
}

func (l *layout) deleteRow(ctx context.Context, tx *sql.Tx, id string) error {
	return l.write(ctx, tx, rowWrite{
		table: l.sql, statement: "DELETE FROM " + l.sql.SQL() + " WHERE " + l.key.equals(), args: l.key.arguments(id), mayBeRejected: true,
		isWritten: func() (bool, error) {
			exists, err := l.hasValues(ctx, tx, id, state{}, nil)
			return !exists, err
		},
	})
}

// forgetReplaced deletes the values that repairs have kept of a row.
func (t *table) forgetReplaced(ctx context.Context, tx *sql.Tx, l *layout, id string) error {
	if !t.keepsReplaced {
		return nil
	}
	if err := bulk.Exec(ctx, tx, l.dialect.Q("DELETE FROM lockstep_replaced WHERE participant = ? AND account = ?"), l.Table, id); err != nil {
		return errors.Join(errors.New("erase the replaced values"), err)
	}
	return nil
}
