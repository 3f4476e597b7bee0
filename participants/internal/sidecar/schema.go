package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file matches the sidecar's file with the definitions of the team's tables.

// layout says how the file's columns are stored. It does not change; after a migration the sidecar reads a new one.
type layout struct {
	*Config
	dialect sqldb.Dialect
	sql     *catalog.Table
	key     rowKey
	// fields are the stored columns, and the lock column. fieldOf has them by key.
	fields  []*field
	fieldOf map[string]*field
	history map[string]*historyTable
	// admitted is what the columns' types and constraints require of the counters.
	admitted []inequality
	parents  []parent
	// rowChecks are the constraints that the file's bounds do not imply. A new row is checked against them.
	rowChecks []catalog.Check
	// hasUniqueKey means that an index keeps two rows from sharing an id.
	hasUniqueKey bool
	// mayRejectCounters means that a constraint which admitted does not describe could reject an update of counters.
	mayRejectCounters bool
	// joinsReads means that all columns have types which sqlconn.Joined can read.
	joinsReads bool
	selectRows string
	// historyNeedsRow means that a history table has a foreign key to the account's row.
	historyNeedsRow bool
	// closingError says why a personal column cannot be erased.
	closingError error
	// rowSecurityError stops an adoption. The sidecar still starts, because a recovery needs it, and every write is counted.
	rowSecurityError error

	findings Findings
	// isUsable means that every column exists with a type that can hold it.
	isUsable bool
}

// readLayout reads no rows.
func readLayout(ctx context.Context, c *Config, db *sql.DB, d sqldb.Dialect) (_ *layout, err error) {
	l := &layout{Config: c, dialect: d, fieldOf: map[string]*field{}, history: map[string]*historyTable{}}
	if l.sql, err = l.readTable(ctx, db, c.Table); err != nil || l.sql == nil {
		return l, err
	}
	l.findColumns()
	for _, name := range slices.Sorted(maps.Keys(c.History)) {
		found, err := l.readTable(ctx, db, name)
		if err != nil {
			return nil, err
		}
		if found != nil {
			l.history[name] = l.findHistoryColumns(name, found)
		}
	}
	if l.isUsable = l.findings.refusal() == nil; !l.isUsable {
		return l, nil
	}
	all := slices.Concat(l.key, l.fields)
	l.hasUniqueKey = l.sql.IsUnique(l.key.names())
	l.joinsReads = !slices.ContainsFunc(all, func(f *field) bool { return f.Type == textType && f.sql.Class != catalog.Text })
	l.selectRows = "SELECT " + selectedList(all) + " FROM " + l.sql.SQL()
	l.checkKey()
	l.checkColumns()
	l.warnOfDefaults()
	l.checkConstraints()
	l.warnOfExchanges()
	l.checkGuard()
	for _, name := range slices.Sorted(maps.Keys(l.history)) {
		l.checkHistoryTable(l.history[name])
	}
	return l, errors.Join(l.findParents(ctx, db), l.checkErasures(ctx, db), l.findReadableHistory(ctx, db))
}

// readTable returns nil if the table is missing.
func (l *layout) readTable(ctx context.Context, db *sql.DB, name string) (*catalog.Table, error) {
	t, err := catalog.Read(ctx, db, l.dialect.Dialect, name)
	switch {
	case errors.Is(err, catalog.ErrNoTable):
		l.findings.add(Refusal, "table %q does not exist, or this database user cannot see it; run your migration, or pass --create-tables", name)
		return nil, nil
	case err != nil:
		return nil, err
	case t.Unsafe != "":
		l.findings.add(Refusal, "table %q could lose a commit, because %s; make it an ordinary transactional table", name, t.Unsafe)
	case t.RowSecurity && !l.AllowRowSecurity:
		l.rowSecurityError = fmt.Errorf("row-level security applies to this database user in table %q, so rows could be missed and writes skipped; "+
			"give the user BYPASSRLS, or set allow_row_security: true if the policies admit every row for it", name)
		l.findings.add(Obstacle, "%v", l.rowSecurityError)
	}
	return t, nil
}

// findColumn returns nil unless the table has exactly one of some names.
func (l *layout) findColumn(t *catalog.Table, candidates ...string) *catalog.Column {
	found := slices.DeleteFunc(slices.Clone(candidates), func(name string) bool { return t.Column(name) == nil })
	switch len(found) {
	case 0:
		l.findings.add(Refusal, "table %q has no column %s; run your migration. For a renamed column set its key column, and for a dropped one stored: false", t.Name, joinEach(candidates, " or ", strconv.Quote))
	case 1:
		return t.Column(found[0])
	default:
		l.findings.add(Refusal, "table %q has the columns %s, but the file takes them for names of one column; list only one", t.Name, joinEach(found, " and ", strconv.Quote))
	}
	return nil
}

// findField returns nil if the table cannot hold a column.
func (l *layout) findField(t *catalog.Table, col *column) *field {
	c := l.findColumn(t, col.SQLNames...)
	if c == nil {
		return nil
	}
	f := newField(t.Dialect, col, c)
	if err := f.typeError(); err != nil {
		l.findings.add(Refusal, "column %q of %q has the type %s; %v", c.Name, t.Name, c.Type, err)
	}
	if c.Computed {
		l.findings.add(Refusal, "the database computes column %q of %q; do not list it", c.Name, t.Name)
	}
	return f
}

func (l *layout) findColumns() {
	for _, name := range l.ID {
		if c := l.findColumn(l.sql, name); c != nil {
			l.key = append(l.key, newKeyField(l.sql.Dialect, c, len(l.ID) > 1 || l.isMember()))
		}
	}
	for _, col := range l.storedColumns() {
		f := l.findField(l.sql, col)
		if f == nil {
			continue
		}
		isUnlimited := f.sql.Size == 0 && f.sql.Labels == nil
		f.isVerbatim = f.isPlainText() && !f.Adopt && (!f.Replaceable || l.Lock != "" && isUnlimited)
		l.fields = append(l.fields, f)
		l.fieldOf[f.key] = f
	}
}

// storedColumns includes the lock column.
func (c *Config) storedColumns() []*column {
	stored := slices.DeleteFunc(slices.Clone(c.columns), func(col *column) bool { return !col.isStored() })
	if c.Lock != "" {
		stored = append(stored, &column{Type: integerType, SQLNames: names{c.Lock}, name: c.Lock, key: lockKey})
	}
	return stored
}

// fieldNamed takes a name in the table. It returns nil unless that is a listed column or a part of the key.
func (l *layout) fieldNamed(name string) *field {
	for _, f := range slices.Concat(l.key, l.fields) {
		if f.sql == l.sql.Column(name) {
			return f
		}
	}
	return nil
}

func (l *layout) checkKey() {
	if !l.hasUniqueKey {
		l.findings.add(l.insertSeverity(), "no unique index of %q covers the id %q, so two rows could share an account; list all columns of the primary key under id, or add a unique index", l.Table, l.key.names())
	}
	if l.isMember() { // An insert is refused if any region has used its id.
		return
	}
	for _, f := range l.key {
		if f.sql.Serial && l.IDs == "" {
			l.findings.add(Obstacle, "the database generates %q, so rows that are created in two regions can get the same id; set ids: sidecar and take new ids from POST /ids, or set ids: application if you keep them apart yourself", f.name)
		}
	}
	if only := l.key[0].sql; l.IDs == "" && len(l.key) == 1 && !only.Serial && looksGenerated(only) {
		l.findings.add(Warning, "if your ORM numbers %q from a sequence, two regions get the same ids; then set ids: sidecar, and otherwise ids: application", only.Name)
	}
	if l.IDs == idsBySidecar && (len(l.key) > 1 || l.key[0].sql.Class != catalog.Integer) {
		l.findings.add(Refusal, "ids: sidecar requires a key of one integer column; remove it, and use random ids such as UUIDs")
	}
}

// insertSeverity is that of a problem with inserts. In a file with tables, they are confirms.
func (l *layout) insertSeverity() Severity {
	if l.isMember() {
		return Refusal
	}
	return Obstacle
}

func looksGenerated(c *catalog.Column) bool {
	return c.Class == catalog.Integer && (c.Serial || strings.EqualFold(c.Name, "id"))
}

// leftBehind returns the columns that are not replicated.
func (l *layout) leftBehind() []string {
	left := []string{}
	for _, c := range l.sql.Columns {
		if l.fieldNamed(c.Name) == nil && !c.Computed {
			left = append(left, c.Name)
		}
	}
	return left
}

func needsValue(c *catalog.Column) bool { return c.NotNull && !c.HasDefault }

func (l *layout) checkColumns() {
	left := l.leftBehind()
	if len(left) > 0 {
		l.findings.add(Warning, "the columns %q are not listed, so other regions get their defaults, and a region that loses its disks loses their values; list those that matter", left)
	}
	for _, name := range left {
		if needsValue(l.sql.Column(name)) {
			l.findings.add(l.insertSeverity(), "column %q is NOT NULL without a default, and is not listed, so no row can arrive from another region; list it, or give it a default in the database", name)
		}
	}
	for _, f := range l.fields {
		switch {
		case f.Adopt && needsValue(f.sql):
			l.findings.add(Refusal, "column %q has adopt, so a row can arrive before its value; give it a default in the database, or allow NULL", f.name)
		case f.sql.Stamped && !f.CopyOnly:
			l.findings.add(Warning, "the database sets %q at each update, which drift repair would revert; list it with copy_only: true", f.name)
		case f.Type == textType && f.sql.Class != catalog.Text && l.isMember():
			l.findings.add(Refusal, "column %q has the type %s, which could reject a text; list it with type: %s", f.name, f.sql.Type, descriptiveType(f.sql))
		case f.Type == textType && f.sql.Class != catalog.Text:
			l.findings.add(Warning, "column %q is listed as text, but has the type %s; for a table that is not adopted yet, use type: %s", f.name, f.sql.Type, descriptiveType(f.sql))
		}
	}
}
