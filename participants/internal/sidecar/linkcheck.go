package sidecar

import (
	"context"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file compares the keys unique and references with the table's constraints. The file must forbid whatever the database would
// reject, because a committed row would otherwise wait for ever.

// checkUniqueIndex takes an index of a file with tables.
func (l *layout) checkUniqueIndex(index *catalog.Index) {
	if slices.Contains(l.AllowConstraints, index.Name) {
		return
	}
	rule, err := l.sql.Uniqueness(index)
	if err != nil {
		l.refuseUnlessAllowed(index.Name, "the unique index %q of %q cannot be kept across regions, because %v; replace it by one on whole columns with a binary collation, "+
			"or drop it and state the rule under unique", index.Name, l.Table, err)
		return
	}
	foldsIDs := rule.FoldsCase && slices.ContainsFunc(l.key, isTextual)
	isKey := catalog.HasAll(rule.Columns, l.key.names()) && !foldsIDs
	if isKey || slices.ContainsFunc(l.links, func(k link) bool { return l.covers(k, rule) }) {
		return
	}
	entry := "columns: [" + strings.Join(rule.Columns, ", ") + "]"
	if rule.FoldsCase {
		entry += ", ignore_case: true"
	}
	if rule.Unless != "" {
		entry += ", unless: " + rule.Unless
	}
	l.refuseUnlessAllowed(index.Name, "the unique index %q of %q could reject a committed row; list its columns, and add {%s} to the table's key unique", index.Name, l.Table, entry)
}

func isTextual(f *field) bool { return f.Type == textType }

// covers reports whether two rows that the index takes for equal always have the same link.
func (l *layout) covers(k link, rule catalog.Uniqueness) bool {
	exemptsMore := k.Unless != "" && l.linked(k.Unless).sql.Name != rule.Unless
	if k.parent != nil || exemptsMore {
		return false
	}
	return !slices.ContainsFunc(k.Columns, func(name string) bool {
		f := l.linked(name)
		return !slices.Contains(rule.Columns, f.sql.Name) || rule.FoldsCase && isTextual(f) && !k.IgnoreCase || f.sql.Class == catalog.Float
	})
}

// listed returns the member with a quoted name, or nil.
func (l *layout) listed(table string) *Config {
	if !l.isMember() {
		return nil
	}
	for _, m := range l.file.members {
		spellings := []string{catalog.Qualify(l.sql.Dialect, l.sql.Schema, m.Table)}
		if schema, own, isQualified := strings.Cut(m.Table, "."); isQualified {
			spellings = append(spellings, catalog.Qualify(l.sql.Dialect, schema, own))
		} else if l.Table != l.sql.Name { // This table is in another schema, and the parent may be in the default one.
			spellings = append(spellings, table[:strings.LastIndexByte(table, '.')+1]+catalog.Quote(l.sql.Dialect, m.Table))
		}
		if slices.ContainsFunc(spellings, func(name string) bool { return l.isSameName(name, table) }) {
			return m
		}
	}
	return nil
}

func (l *layout) isSameName(a, b string) bool {
	return a == b || l.sql.Dialect != barrier.PostgreSQL && strings.EqualFold(a, b)
}

// checkForeignKey takes one whose parent is in the file.
func (l *layout) checkForeignKey(key *catalog.ForeignKey, parent *Config) {
	if len(key.Columns) > 1 || len(parent.ID) > 1 || !l.isSameName(key.ParentColumns[0], parent.ID[0]) {
		l.refuseUnlessAllowed(key.Name, "the foreign key %q of %q cannot be kept across regions; let one column refer to the id of %q, or drop it", key.Name, l.Table, parent.Table)
		return
	}
	isDeclared := slices.ContainsFunc(l.links, func(k link) bool {
		return k.parent == parent && l.linked(k.Columns[0]).sql == l.sql.Column(key.Columns[0])
	})
	if !isDeclared {
		l.refuseUnlessAllowed(key.Name, "the foreign key %q of %q could reject a committed row; list its column, and add {%s: %s} to the table's key references",
			key.Name, l.Table, key.Columns[0], parent.Table)
	}
}

// referrers refuses the foreign keys of unlisted tables if rows are deleted. They would keep an erased row, or cascade.
func (c dataCheck) referrers(ctx context.Context) error {
	if !c.isMember() || !c.mayDelete() {
		return nil
	}
	all, err := catalog.Referrers(ctx, c.db, c.sql)
	for _, key := range all {
		if c.listed(key.Table) == nil {
			c.refuseUnlessAllowed(key.Name, "the foreign key %q of %s could keep a deleted row of %q, or cascade; list that table, or drop the key", key.Name, key.Table, c.Table)
		}
	}
	return err
}
