package sidecar

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file judges the table's constraints. None may reject a confirm, because the other branches would already be posted.

func (l *layout) checkConstraints() {
	for _, f := range l.fields {
		if f.isCounter() && f.key != lockKey {
			l.admitted = append(l.admitted, inequality{map[string]int64{f.key: 1}, -f.storable.least}, inequality{map[string]int64{f.key: -1}, f.storable.most})
		}
	}
	for _, check := range l.checks() {
		l.judgeCheck(check)
	}
	for _, index := range l.sql.Uniques {
		if l.isMember() {
			l.checkUniqueIndex(index)
			continue
		}
		if catalog.HasAll(index.Columns, l.key.names()) {
			continue
		}
		l.requireFixed("unique index", index.Name, index.Columns)
		if slices.ContainsFunc(index.Columns, func(name string) bool { return l.fieldNamed(name) != nil }) {
			l.findings.add(Warning, "the unique index %q on %q is checked in each region alone, so two regions can open accounts with equal values at once; each then lacks the other's row until you close one account", index.Name, index.Columns)
		}
	}
}

// checks includes a constraint for each unsigned counter.
func (l *layout) checks() []catalog.Check {
	all := slices.Clone(l.sql.Checks)
	for _, f := range l.fields {
		if f.isCounter() && f.sql.Unsigned {
			all = append(all, catalog.Check{Name: "UNSIGNED", Expression: f.quoted + " >= 0", Columns: []string{f.sql.Name}})
		}
	}
	return all
}

// refuseUnlessAllowed reports a constraint that could reject a confirm.
func (l *layout) refuseUnlessAllowed(name, format string, args ...any) {
	if !slices.Contains(l.AllowConstraints, name) {
		l.findings.add(Refusal, "%s. If no plan can ever break it, name it under allow_constraints", fmt.Sprintf(format, args...))
	}
}

// checkKind is the one kind of constraint that can reject a NULL.
const checkKind = "constraint"

func (l *layout) forbidClosing(personal *field, cause error) {
	l.closingError = fmt.Errorf("no account can be closed, because that erases the personal column %q, and %w", personal.name, cause)
	l.findings.add(Obstacle, "%v; let the column be NULL", l.closingError)
}

// requireFixed is for a constraint that the sidecar cannot keep while its columns change.
func (l *layout) requireFixed(kind, name string, columns []string) {
	l.mayRejectCounters = l.mayRejectCounters || slices.ContainsFunc(columns, l.isCounterNamed)
	for _, sqlName := range columns {
		switch f := l.fieldNamed(sqlName); {
		case f == nil, slices.Contains(l.AllowConstraints, name):
		case f.Replaceable, l.fileAddsTo(f.column):
			l.refuseUnlessAllowed(name, "the %s %q could reject a confirm that changes %q; drop it, or let no plan or edit change that column", kind, name, f.name)
		case f.isCounter():
			f.fixedBy = name
		case f.Personal && (kind == checkKind || f.argument("") != nil):
			l.forbidClosing(f, fmt.Errorf("the %s %q could reject that", kind, name))
		}
	}
}

func (l *layout) isCounterNamed(name string) bool {
	f := l.fieldNamed(name)
	return f != nil && f.isCounter()
}

// fileAddsTo reports whether a plan in the file changes a counter.
func (c *Config) fileAddsTo(col *column) bool {
	for _, t := range c.Branches {
		if t != nil && t.Try[col.name]+t.Confirm[col.name] != "" {
			return true
		}
	}
	return slices.ContainsFunc(c.ownRows(), func(row *rowTemplate) bool { return row.Changes.Try[col.name]+row.Changes.Confirm[col.name] != "" })
}

func (l *layout) judgeCheck(check catalog.Check) {
	l.mayRejectCounters = l.mayRejectCounters || check.Unvalidated // It rejects every update of an older row that breaks it.
	l.rowChecks = append(l.rowChecks, check)
	var counters []*field
	for _, name := range check.Columns {
		switch f := l.fieldNamed(name); {
		case f == nil:
		case f.isCounter() && f.key != lockKey:
			counters = append(counters, f)
		case len(check.Columns) == 1:
			f.checks = append(f.checks, check)
			f.isVerbatim = f.isVerbatim && !f.Replaceable
			return
		}
	}
	required, isUnderstood := l.inequalitiesOf(check)
	missing := slices.IndexFunc(required, func(q inequality) bool { return !l.implies(q) })
	mayChange := slices.ContainsFunc(counters, func(f *field) bool { return l.needsApp() != "" || l.fileAddsTo(f.column) })
	switch {
	case isUnderstood && missing < 0:
		l.rowChecks = l.rowChecks[:len(l.rowChecks)-1]
		l.admitted = append(l.admitted, required...)
	case !mayChange, slices.Contains(l.AllowConstraints, check.Name):
		l.requireFixed(checkKind, check.Name, check.Columns)
	default:
		l.mayRejectCounters = true
		remedy := "drop it, or list all of its columns as counters and state it as their min and max"
		if isUnderstood {
			l.admitted = append(l.admitted, required...) // If it was added while the sidecar runs, the open holds must still end.
			if col, side, text := l.boundFor(required[missing]); col != nil {
				remedy = fmt.Sprintf("give column %q the bound %s: %s, or drop the constraint", col.name, side, text)
			}
		}
		l.refuseUnlessAllowed(check.Name, "the constraint %q, CHECK (%s), could reject a confirm, because the file's bounds do not imply it; %s", check.Name, check.Expression, remedy)
	}
}

// inequalitiesOf understands a constraint that compares sums of counters of one scale.
func (l *layout) inequalitiesOf(check catalog.Check) (all []inequality, isUnderstood bool) {
	parsed, isUnderstood := l.sql.Inequalities(check)
	isOther := func(name string) bool { return !l.isCounterNamed(name) }
	if !isUnderstood || slices.ContainsFunc(check.Columns, isOther) {
		return nil, false
	}
	for _, from := range parsed {
		q, scale := inequality{signs: map[string]int64{}}, 0
		for name, factor := range from.Factors {
			f := l.fieldNamed(name)
			if factor*factor != 1 || len(q.signs) > 0 && f.scale() != scale {
				return nil, false
			}
			q.signs[f.key] = factor
			scale = f.scale()
		}
		units := new(big.Rat).Mul(from.Constant, big.NewRat(powerOfTen(scale), 1))
		floor := new(big.Int).Div(units.Num(), units.Denom())
		if !floor.IsInt64() {
			return nil, false
		}
		q.constant = floor.Int64()
		if from.Strict && units.IsInt() {
			q.constant = plus(q.constant, -1)
		}
		all = append(all, q)
	}
	return all, true
}

// boundFor returns the bound that states an inequality, or no column if the file cannot state it.
func (c *Config) boundFor(q inequality) (_ *column, side, text string) {
	var terms []*column
	for _, col := range c.columns {
		if q.signs[col.key] != 0 {
			terms = append(terms, col)
		}
	}
	slices.SortStableFunc(terms, func(a, b *column) int { return cmp.Compare(q.signs[a.key], q.signs[b.key]) })
	if len(terms) == 0 || len(terms) > 2 || len(terms) == 2 && q.constant < 0 {
		return nil, "", ""
	}
	col, sign := terms[0], q.signs[terms[0].key]
	side = map[int64]string{1: "min", -1: "max"}[sign]
	switch {
	case len(terms) == 1:
		return col, side, col.format(-sign * q.constant)
	case q.signs[terms[1].key] == sign:
		return col, side, "-" + terms[1].name
	}
	return col, side, terms[1].name
}
