package sidecar

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// This file explains why the database has rejected a row that another region has taken.

// explainRejection names the row that has the same values in a unique index. It leaves the values out, because they may be personal.
func (l *layout) explainRejection(ctx context.Context, tx *sql.Tx, c change, rejection error) error {
	id, shown := c.ID, l.show(c.State)
	remedy := "close one of the two accounts, and delete its row in every region"
	if c.Before != nil { // Two rows may have exchanged their values.
		remedy = "give one of the two accounts another value, or " + remedy
	}
	if l.isMember() {
		remedy = "it is written when the change of that row arrives; if none does, run lockstep drift run"
	}
	mayCollide := false
	for _, index := range l.sql.Uniques {
		if mayCollide = mayCollide || index.Partial; index.Partial {
			continue
		}
		condition, args := l.sameValues(id, shown, index.Columns)
		if condition == "" {
			continue
		}
		others, err := l.selectIDs(ctx, tx, condition+" LIMIT 2", args...)
		if err != nil {
			return fmt.Errorf("look for a collision in the index %q: %w", index.Name, err)
		}
		if others = slices.DeleteFunc(others, func(other string) bool { return other == id }); len(others) > 0 {
			return fmt.Errorf("%w: it collides with the row of account %q in the unique index on %s; %s", errRejected, others[0], strings.Join(index.Columns, ", "), remedy)
		}
	}
	if mayCollide {
		return fmt.Errorf("%w; if it collides with another row, %s", rejection, remedy)
	}
	return rejection
}

// sameValues returns a clause for selectIDs, or "" if a column's value is unknown or NULL.
func (l *layout) sameValues(id string, shown state, columns []string) (clause string, args []any) {
	for _, name := range columns {
		f := l.fieldNamed(name)
		var arg any
		if i := slices.Index(l.key, f); i >= 0 {
			arg = l.key.arguments(id)[i]
		} else if f != nil && !f.takesDefault(shown) && f.canBeSought(shown) {
			arg = f.argumentOf(shown)
		}
		if arg == nil {
			return "", nil
		}
		clause += " AND " + f.equals()
		args = append(args, arg)
	}
	return clause, args
}

// canBeSought is false for a value that the SQL type cannot hold. On PostgreSQL, a query with it would end the transaction.
func (f *field) canBeSought(shown state) bool {
	return f.Type == integerType || f.Type == decimalType || f.fitError(f.text(shown)) == nil
}
