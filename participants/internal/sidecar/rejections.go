package sidecar

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file asks the database whether it would reject a value. A failed statement would end the transaction of a whole batch.

// errRejected marks a value that this region's database does not take.
const errRejected = barrier.Cause(protocol.CauseRejectedValue)

// parent is a foreign key whose columns are all listed.
type parent struct {
	*catalog.ForeignKey
	fields []*field
	// query selects the parent's row.
	query string
	// isListed means that the file has the parent. Its record then decides a try, because this region's row may lag.
	isListed bool
}

func (l *layout) findParents(ctx context.Context, db *sql.DB) error {
	for _, key := range l.sql.ForeignKeys {
		p := parent{ForeignKey: key}
		if listed := l.listed(key.Parent); listed != nil {
			p.isListed = true
			l.checkForeignKey(key, listed)
		}
		var conditions []string
		for i, name := range key.Columns {
			if f := l.fieldNamed(name); f != nil {
				p.fields = append(p.fields, f)
				conditions = append(conditions, catalog.Quote(l.sql.Dialect, key.ParentColumns[i])+" = "+f.placeholder)
			}
		}
		if len(p.fields) == 0 {
			continue
		}
		_, err := hasRow(ctx, barrier.Reading(db), "SELECT 1 FROM "+key.Parent+" WHERE 1 = 0")
		if err != nil && !sqlformat.IsDenied(err) && !sqlformat.IsMissingTable(err) {
			return fmt.Errorf("read the parent table %s: %w", key.Parent, err)
		}
		canAsk := err == nil && len(p.fields) == len(key.Columns)
		if canAsk {
			p.query = l.dialect.Q("SELECT " + l.quote(key.ParentColumns[0]) + " FROM " + key.Parent + " WHERE " + strings.Join(conditions, " AND "))
			l.parents = append(l.parents, p)
		} else if err != nil {
			l.findings.add(Warning, "the sidecar cannot look for missing parents: %v; grant SELECT on %s", err, key.Parent)
		}
		if !canAsk || len(p.fields) > 1 || p.fields[0].isCounter() {
			l.requireFixed("foreign key", key.Name, key.Columns)
		}
		if key.Parent != l.sql.SQL() && !p.isListed {
			l.findings.add(Warning, "%q refers to %s, which this sidecar does not replicate; create each parent row in every region first, and restore that table in a region that has lost its disks", key.Columns, key.Parent)
		}
	}
	return nil
}

func (l *layout) isReference(f *field) bool {
	return slices.ContainsFunc(l.parents, func(p parent) bool { return slices.Contains(p.fields, f) })
}

func (l *layout) checkErasures(ctx context.Context, db *sql.DB) error {
	for _, f := range l.fields {
		if !f.Personal {
			continue
		}
		if err := l.requireStorable(ctx, barrier.Reading(db), f, ""); errors.Is(err, errRejected) {
			l.forbidClosing(f, fmt.Errorf("the empty value is a %w", err))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// attempt runs a write. If the database rejects a value, it returns errRejected, and the transaction can continue.
func (l *layout) attempt(ctx context.Context, tx *sql.Tx, write func() error) error {
	savepoint := func(ctx context.Context, command string) (err error) {
		if l.dialect.Dialect != barrier.MySQL { // MySQL undoes only the failed statement. SQLite may undo everything, and then has no savepoint.
			_, err = tx.ExecContext(ctx, command+" lockstep_row")
		}
		return err
	}
	if l.dialect.Dialect == barrier.PostgreSQL { // A deferred constraint would fail the commit of the whole batch.
		if _, err := tx.ExecContext(sqlconn.Queued(ctx), "SET CONSTRAINTS ALL IMMEDIATE"); err != nil {
			return err
		}
	}
	if err := savepoint(sqlconn.Queued(ctx), "SAVEPOINT"); err != nil {
		return err
	}
	err := write()
	switch {
	case err == nil:
		return savepoint(sqlconn.Queued(ctx), "RELEASE")
	case sqlformat.IsRejectedValue(err), errors.Is(err, errRejected):
		if ended := cmp.Or(savepoint(ctx, "ROLLBACK TO"), savepoint(ctx, "RELEASE")); ended != nil {
			return errors.Join(err, ended)
		}
		return fmt.Errorf("%w: %w", errRejected, err)
	}
	return err
}

func hasRow(ctx context.Context, q bulk.Querier, query string, args ...any) (found bool, _ error) {
	err := sqlrows.Each(ctx, q, query, args, func(*sql.Rows) error {
		found = true
		return nil
	})
	return found, err
}

// require takes an argument for each column of the foreign key.
func (p parent) require(ctx context.Context, q bulk.Querier, args ...any) error {
	if slices.Contains(args, nil) {
		return nil
	}
	found := false
	err := eachStored(ctx, q, p.query, args, 1, func(stored []sql.NullString) error {
		// A collation can match the row of another account, which may be about to be deleted.
		isOtherSpelling := p.isListed && isTextual(p.fields[0]) && strings.TrimRight(stored[0].String, " ") != args[0]
		found = found || !isOtherSpelling
		return nil
	})
	if err != nil || found {
		return err
	}
	if p.isListed {
		return fmt.Errorf("%w: its parent in %s has not arrived in this region", errRejected, p.Parent)
	}
	return fmt.Errorf("%w: the foreign key on %s has no parent in this region; insert the row of %s with %s = %s",
		errRejected, strings.Join(p.Columns, ", "), p.Parent, strings.Join(p.ParentColumns, ", "), joinEach(args, ", ", describeValue))
}

// requireParents takes the arguments of a new row by their columns.
func (l *layout) requireParents(ctx context.Context, tx bulk.Querier, row map[*field]any, alsoListed bool) error {
	for _, p := range l.parents {
		if p.isListed && !alsoListed {
			continue
		}
		var args []any
		isOwnParent := p.Parent == l.sql.SQL()
		for i, f := range p.fields {
			args = append(args, row[f])
			isOwnParent = isOwnParent && row[f] == row[l.fieldNamed(p.ParentColumns[i])]
		}
		if isOwnParent {
			continue
		}
		if err := p.require(ctx, tx, args...); err != nil {
			return err
		}
	}
	return nil
}

// requireStorable returns errRejected if a descriptive column cannot be changed to a value.
func (l *layout) requireStorable(ctx context.Context, q bulk.Querier, f *field, value string) error {
	if err := f.fitError(value); err != nil {
		return fmt.Errorf("%w: %w", errRejected, err)
	}
	for _, check := range f.checksOf(value) {
		query := "SELECT 1 FROM (SELECT " + f.typedPlaceholder() + " AS " + f.quoted + ") AS " + catalog.Quote(f.dialect, l.sql.Name) + " WHERE NOT (" + check.Expression + "\n)"
		if isBroken, err := hasRow(ctx, q, query, f.argument(value)); err != nil {
			return fmt.Errorf("evaluate the constraint %q: %w", check.Name, err)
		} else if isBroken {
			return fmt.Errorf("%w: the constraint %q does not admit %.80q in %s", errRejected, check.Name, f.plain(value), f.name)
		}
	}
	return l.requireParentsOf(ctx, q, f, value, false)
}

// requireParentsOf checks the foreign keys of one column whose parents the file lists, or the others.
func (l *layout) requireParentsOf(ctx context.Context, q bulk.Querier, f *field, value string, areListed bool) error {
	for _, p := range l.parents {
		if slices.Equal(p.fields, []*field{f}) && p.isListed == areListed {
			if err := p.require(ctx, q, f.argument(value)); err != nil {
				return err
			}
		}
	}
	return nil
}

// checksOf adds a constraint for the character set, if the value may need more.
func (f *field) checksOf(value string) []catalog.Check {
	if isASCII := len(value) == utf8.RuneCountInString(value); isASCII || f.sql.Charset == "" {
		return f.checks
	}
	survives := "HEX(CONVERT(CONVERT(" + f.quoted + " USING " + f.sql.Charset + ") USING utf8mb4)) = HEX(" + f.quoted + ")"
	return append(slices.Clip(f.checks), catalog.Check{Name: "CHARACTER SET " + f.sql.Charset, Expression: survives, Columns: []string{f.sql.Name}})
}

// typedPlaceholder makes an argument compare as the column does.
func (f *field) typedPlaceholder() string {
	switch {
	case f.dialect == barrier.PostgreSQL:
		return "CAST($1 AS " + f.sql.Type + ")"
	case f.Type == numberType, f.Type == decimalType:
		return "CAST(? AS DECIMAL(65, 30))"
	case f.sql.Collation != "" && f.sql.Charset == "":
		return "CONVERT(? USING utf8mb4) COLLATE " + f.sql.Collation
	case f.sql.IgnoresCase(): // The column's own character set would replace what it lacks.
		return "CONVERT(? USING utf8mb4) COLLATE utf8mb4_general_ci"
	case f.sql.Collation != "":
		return "CONVERT(? USING utf8mb4) COLLATE utf8mb4_bin"
	}
	return f.placeholder
}

// admitRow returns errRejected if the database would reject a new row for another reason than a link.
func (l *layout) admitRow(ctx context.Context, q bulk.Querier, id string, values state) error {
	columns, args, err := l.newRow(id, values)
	if err != nil {
		return err
	}
	row := map[*field]any{}
	for i, f := range columns {
		row[f] = args[i]
	}
	for _, f := range columns {
		if err := l.requireRaw(ctx, q, f, row[f]); err != nil {
			return err
		}
	}
	checks := l.rowChecks
	for _, f := range l.fields {
		if isDescriptive(f) {
			checks = slices.Concat(checks, f.checksOf(f.text(values))[len(f.checks):])
		}
	}
	for _, check := range checks {
		if err := l.requireCheck(ctx, q, check, row); err != nil {
			return err
		}
	}
	return l.requireParents(ctx, q, row, false)
}

// requireRaw admits a value of type raw only in the database's own spelling, because only that reads back the same.
func (l *layout) requireRaw(ctx context.Context, q bulk.Querier, f *field, value any) error {
	if f.Type != rawType || value == nil {
		return nil
	}
	if l.dialect.Dialect != barrier.PostgreSQL {
		return fmt.Errorf("%w: %s has type: raw, whose values only PostgreSQL can check before the commit; leave it out", errRejected, f.name)
	}
	isSame, err := hasRow(ctx, q, "SELECT 1 WHERE CAST($1::text AS "+f.sql.Type+")::text = $1::text", value)
	if err == nil && !isSame || sqlformat.IsRejectedValue(err) {
		return fmt.Errorf("%w: %s must be a value of the type %s, as PostgreSQL prints it", errRejected, f.name, f.sql.Type)
	}
	return err
}

// requireCheck passes a constraint with a column that the row leaves to the database.
func (l *layout) requireCheck(ctx context.Context, q bulk.Querier, check catalog.Check, row map[*field]any) error {
	var selected []string
	var args []any
	for _, name := range check.Columns {
		f := l.fieldNamed(name)
		arg, isGiven := row[f]
		if !isGiven {
			return nil
		}
		args = append(args, arg)
		selected = append(selected, strings.Replace(f.typedPlaceholder(), "$1", fmt.Sprint("$", len(args)), 1)+" AS "+f.quoted)
	}
	if len(args) == 0 {
		return nil
	}
	query := "SELECT 1 FROM (SELECT " + strings.Join(selected, ", ") + ") AS " + l.quote(l.sql.Name) + " WHERE NOT (" + check.Expression + "\n)"
	if isBroken, err := hasRow(ctx, q, query, args...); err != nil && !sqlformat.IsRejectedValue(err) {
		return fmt.Errorf("evaluate the constraint %q: %w", check.Name, err)
	} else if isBroken || err != nil {
		return fmt.Errorf("%w: the constraint %q does not admit the row", errRejected, check.Name)
	}
	return nil
}

// replacesValues takes a payload that the SDK has encoded, so there is no other spelling.
func replacesValues(encoded string) bool { return strings.Contains(encoded, `"replace":`) }

func decodePlan(k barrier.BranchKey, encoded string) (plan, error) {
	var p payload
	if err := json.Unmarshal([]byte(encoded), &p); err != nil {
		return plan{}, fmt.Errorf("decode the plan of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	return p.Plan, nil
}

// Admit implements projection.Rows.
func (t *table) Admit(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, encoded string) error {
	l := t.layout.Load()
	if !replacesValues(encoded) && !l.restrictsHistory() {
		return nil
	}
	p, err := decodePlan(k, encoded)
	if err != nil {
		return err
	}
	return l.admitPlan(ctx, tx, k, p)
}

func (l *layout) admitPlan(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, p plan) error {
	err := l.admitHistory(ctx, tx, k, p)
	for key, r := range p.Replace {
		if f := l.fieldOf[key]; f != nil && err == nil {
			err = l.requireStorable(ctx, tx, f, r.To)
		}
	}
	if errors.Is(err, errRejected) {
		return fmt.Errorf("%w: %w", barrier.ErrRefused, err)
	}
	return err
}
