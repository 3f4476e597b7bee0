package sidecar

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
)

// This file finds the changes to the file that would make the sidecar take a team's values for drift, or lose sight of its own.

const keepColumn = "Keep a column's name, type, scale and adopt in the file. To rename it, give its new SQL name under column; to drop it, set stored: false"

// accountCheck collects the first example of each problem.
type accountCheck struct {
	dataCheck
	hasNewKey bool
	// suspects are the columns that may be newly listed and have values.
	suspects []*field
	// unrecorded has an account whose row has a value that its record lacks. unlisted has one whose record has an unknown key.
	unrecorded map[*field]string
	unlisted   map[string]string
	withoutRow string
}

func (c dataCheck) accounts(ctx context.Context) error {
	a := &accountCheck{dataCheck: c, unrecorded: map[*field]string{}, unlisted: map[string]string{}}
	var dropped []string
	if c.last != nil {
		a.hasNewKey = !slices.Equal(c.last.ID, c.key.names())
		dropped = slices.DeleteFunc(slices.Sorted(maps.Keys(c.last.Columns)), func(key string) bool { return isHidden(key) || c.byKey[key] != nil })
	}
	if err := a.findSuspects(ctx); err != nil {
		return err
	}
	err := c.eachPage(ctx, c.db, func(tx *sql.Tx, page recordPage) error {
		if err := a.compare(ctx, tx, page); err != nil || c.isThorough || a.hasNewKey || len(dropped)+len(a.suspects) > 0 {
			return err
		}
		return errEnough
	})
	if err != nil {
		return fmt.Errorf("compare the rows with their records: %w", err)
	}
	a.report(dropped)
	return nil
}

func (a *accountCheck) findSuspects(ctx context.Context) error {
	for _, f := range a.fields {
		isThisColumn := func(name string) bool { return a.sql.Column(name) == f.sql }
		if f.CopyOnly || a.last != nil && !a.hasNewKey && slices.ContainsFunc(a.last.Columns[f.key], isThisColumn) {
			continue
		}
		condition := " IS NOT NULL"
		if f.isCounter() {
			condition = " <> 0"
		}
		filled, err := a.selectIDs(ctx, a.db, " AND "+f.quoted+condition+" LIMIT 1")
		if err != nil {
			return err
		}
		if len(filled) > 0 {
			a.suspects = append(a.suspects, f)
		}
	}
	return nil
}

func (a *accountCheck) compare(ctx context.Context, tx *sql.Tx, page recordPage) error {
	var ids []string
	for _, account := range page {
		ids = append(ids, account.ID)
	}
	rows, err := a.readRows(ctx, tx, ids)
	if err != nil {
		return err
	}
	for _, account := range page {
		if key := cmp.Or(a.unknownKeyOf(account.Current), a.unknownKeyOf(account.Opening)); key != "" {
			a.unlisted[key] = cmp.Or(a.unlisted[key], account.ID)
		}
		for _, f := range a.fields {
			if f.CopyOnly && needsValue(f.sql) && f.argumentOf(account.Current) == nil {
				a.findings.add(Obstacle, "column %q was listed after rows were adopted, so a recovery could not insert those; give it a default in the database, or allow NULL", f.name)
			}
		}
		row, exists := rows[account.ID]
		if !exists && !account.Closed && a.hasNewKey {
			a.withoutRow = account.ID
		}
		if a.last == nil { // A value in any record proves that an older release has listed the column.
			a.suspects = slices.DeleteFunc(a.suspects, func(f *field) bool {
				return !f.matches(account.Current, state{}) || !f.matches(account.Opening, state{})
			})
		}
		for _, f := range a.suspects {
			if f.isOwned(account.Current) && !f.matches(row, state{}) && !f.matches(row, a.show(account.Current)) {
				a.unrecorded[f] = cmp.Or(a.unrecorded[f], account.ID)
			}
		}
	}
	return nil
}

func (a *accountCheck) report(dropped []string) {
	if a.hasNewKey && (a.withoutRow != "" || len(a.unrecorded) > 0) {
		a.findings.add(Refusal, "the accounts were opened with the id %q, and %q leads to other rows; restore the key id", a.last.ID, a.key.names())
		return
	}
	for _, key := range slices.Sorted(maps.Keys(a.unlisted)) {
		a.findings.add(Refusal, "account %q has a value for %s, which the file does not list. %s", a.unlisted[key], describeKey(key), keepColumn)
	}
	if len(a.unlisted) > 0 { // A renamed column also looks new, but must not be adopted again.
		return
	}
	for _, key := range dropped {
		a.findings.add(Obstacle, "the file no longer lists %s, which a recovery needs if any plan has used it. %s", describeKey(key), keepColumn)
	}
	for _, f := range a.suspects {
		if id := a.unrecorded[f]; id != "" {
			a.findings.add(Refusal, "column %q is newly listed, and row %q has a value in it that was never adopted, which drift repair would erase; list it with adopt: true, and call POST /adoption once every region has that file", f.name, id)
		}
	}
}
