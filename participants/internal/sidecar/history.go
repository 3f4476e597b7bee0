package sidecar

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file checks and writes the history tables.

// historyKey has the columns that every history table has besides its own. The first two identify a row.
var historyKey = []string{"gid", "branch_id", "account"}

type historyTable struct {
	sql *catalog.Table
	// fields include those of historyKey, by name.
	fields map[string]*field
	// isRestricted means that some values do not fit, so each try checks its own.
	isRestricted bool
	// needsRow means that it has a foreign key to the account's row.
	needsRow bool
	// skipExisting ends the insert. It skips only the branch's own row.
	skipExisting string
	// isReadable means that the database user may select all of its columns.
	isReadable bool
}

// selectOwn finds the row of a gid and a branch.
func (h *historyTable) selectOwn() string {
	return "SELECT 1 FROM " + h.sql.SQL() + " WHERE " + h.fields["gid"].equals() + " AND " + h.fields["branch_id"].equals()
}

func (l *layout) findHistoryColumns(name string, t *catalog.Table) *historyTable {
	h := &historyTable{sql: t, fields: map[string]*field{}}
	for _, own := range slices.Concat(historyKey, slices.Sorted(maps.Keys(l.History[name]))) {
		kind := cmp.Or(l.History[name][own], textType)
		if kind == integerType || kind == decimalType {
			kind = numberType
		}
		h.fields[own] = l.findField(t, column{Type: kind}.named(own))
	}
	return h
}

func (l *layout) checkHistoryTable(h *historyTable) {
	name := h.sql.Name
	written := map[string]*field{}
	for _, own := range slices.Sorted(maps.Keys(h.fields)) {
		f := h.fields[own]
		written[f.sql.Name] = f
		l.checkHistoryColumn(h, f)
	}
	isWritten := func(column string) bool { return written[column] != nil }
	for _, c := range h.sql.Columns {
		if !isWritten(c.Name) && needsValue(c) {
			l.findings.add(Refusal, "column %q of the history table %q is NOT NULL without a default, so every confirm would fail; list it, or give it a default in the database", c.Name, name)
		}
	}
	l.warnOfRegionalValues(h, isWritten)
	for _, check := range h.sql.Checks {
		if len(check.Columns) == 1 && isWritten(check.Columns[0]) {
			f := written[check.Columns[0]]
			f.checks = append(f.checks, check)
			h.isRestricted = true
		} else if slices.ContainsFunc(check.Columns, isWritten) {
			l.refuseUnlessAllowed(check.Name, "the constraint %q of the history table %q could reject a confirm; drop it", check.Name, name)
		}
	}
	for _, key := range h.sql.ForeignKeys {
		isToAccount := key.Parent == l.sql.SQL() && slices.Equal(key.Columns, []string{h.fields["account"].sql.Name})
		h.needsRow = h.needsRow || isToAccount
		l.historyNeedsRow = l.historyNeedsRow || isToAccount
		if !isToAccount && slices.ContainsFunc(key.Columns, isWritten) {
			l.refuseUnlessAllowed(key.Name, "the foreign key %q of the history table %q could reject a confirm; drop it", key.Name, name)
		}
	}
	l.checkHistoryIndexes(h, isWritten)
}

func (l *layout) warnOfRegionalValues(h *historyTable, isWritten func(string) bool) {
	var regional []string
	for _, c := range h.sql.Columns {
		if !isWritten(c.Name) && c.HasVaryingDefault() {
			regional = append(regional, c.Name)
		}
	}
	if len(regional) > 0 {
		l.findings.add(Warning, "each region computes its own %q for a row of the history table %q, so they differ by region; identify a row by gid and branch_id, "+
			"and list a time that must be equal with the type timestamp", regional, h.sql.Name)
	}
}

func (l *layout) checkHistoryColumn(h *historyTable, f *field) {
	c, longest := f.sql, maxTextBytes
	if slices.Contains(historyKey, f.name) {
		longest = maxAccountBytes
	}
	switch holdsID := f.name == "account" && len(l.key) == 1 && c.Class == l.key[0].sql.Class && c.Most >= l.key[0].sql.Most; {
	case f.Type == textType && c.Class != catalog.Text && !holdsID:
		l.findings.add(Refusal, "column %q of %q has the type %s; it must be text", c.Name, h.sql.Name, c.Type)
	case f.Type == textType && c.Class == catalog.Text && c.Size > 0 && c.Size < longest:
		l.findings.add(Obstacle, "column %q of %q has the type %s, so a try with a longer value is refused; widen it to %d characters", c.Name, h.sql.Name, c.Type, longest)
		h.isRestricted = true
	case c.Labels != nil, c.Charset != "", f.isMySQLTimestamp(), f.Type == numberType && c.Least != math.MinInt64:
		h.isRestricted = true
	}
	if f.name == "gid" && c.IgnoresCase() {
		l.findings.add(Warning, "column gid of %q ignores case, so two gids that differ only in case share one row; give it a binary collation", h.sql.Name)
	}
}

func (l *layout) checkHistoryIndexes(h *historyTable, isWritten func(string) bool) {
	identity := []string{h.fields["gid"].sql.Name, h.fields["branch_id"].sql.Name}
	isGenerated := func(name string) bool {
		c := h.sql.Column(name)
		return !isWritten(name) && (c.Serial || !c.Default.Valid && !c.Computed && c.Class != catalog.Timestamp && c.Class != catalog.Date)
	}
	for _, index := range h.sql.Uniques {
		if !catalog.HasAll(index.Columns, identity) && (index.Partial || !slices.ContainsFunc(index.Columns, isGenerated)) {
			l.refuseUnlessAllowed(index.Name, "the unique index %q of the history table %q could reject a confirm; drop it, or add gid and branch_id to it", index.Name, h.sql.Name)
		}
	}
	switch isKeyed := h.sql.IsUnique(identity); {
	case h.sql.Dialect == barrier.MySQL: // A conflict with another branch's row makes the subquery fail the statement.
		h.skipExisting = " ON DUPLICATE KEY UPDATE gid = IF(gid = VALUES(gid) AND branch_id = VALUES(branch_id), gid, (SELECT gid UNION ALL SELECT gid))"
	case isKeyed && !h.sql.IsUnique(identity[:1]):
		h.skipExisting = " ON CONFLICT (gid, branch_id) DO NOTHING"
	default:
		h.skipExisting = " ON CONFLICT DO NOTHING"
	}
	if !h.sql.IsUnique(identity) {
		l.findings.add(Obstacle, "the history table %q has no unique index on (gid, branch_id), so a repair could repeat a row; add one", h.sql.Name)
	}
}

func (l *layout) restrictsHistory() bool {
	for _, h := range l.history {
		if h.isRestricted {
			return true
		}
	}
	return false
}

// historyRow returns the columns of a row, and their values.
func historyRow(k barrier.BranchKey, account string, row fields) (columns []string, values []any) {
	values = []any{k.Gid, k.Branch, account}
	for _, name := range row.names() {
		if text, isText := row.Texts[name]; isText {
			values = append(values, text)
		} else {
			values = append(values, row.Numbers[name])
		}
	}
	return slices.Concat(historyKey, row.names()), values
}

// admitHistory takes a plan whose tables and columns the file lists.
func (l *layout) admitHistory(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, p plan) error {
	for name, row := range p.Append {
		columns, values := historyRow(k, p.Account, row)
		for i, own := range columns {
			if err := l.requireStorable(ctx, tx, l.history[name].fields[own], fmt.Sprint(values[i])); err != nil {
				return fmt.Errorf("history table %s: %w", name, err)
			}
		}
	}
	return nil
}

// PostedNeedsRow implements projection.Rows.
func (t *table) PostedNeedsRow() bool { return t.layout.Load().historyNeedsRow }

// missingParents marks the accounts whose history rows a foreign key would reject, because their own rows wait or are deleted.
func (l *layout) missingParents(ctx context.Context, tx *sql.Tx, branches []replicated.PostedBranch) (map[string]bool, error) {
	if !l.historyNeedsRow {
		return nil, nil
	}
	missing := map[string]bool{}
	for _, b := range branches {
		missing[b.Account] = true
	}
	rows, err := l.readRows(ctx, tx, slices.Sorted(maps.Keys(missing)))
	if err != nil {
		return nil, fmt.Errorf("look for the rows that history rows refer to: %w", err)
	}
	for id := range rows {
		delete(missing, id)
	}
	return missing, nil
}

// appendHistory writes the columns that a plan has, also to a table that the file no longer lists.
func (l *layout) appendHistory(ctx context.Context, tx *sql.Tx, b replicated.PostedBranch, lacksRow bool) error {
	if !bytes.Contains(b.Payload, []byte(`"append":`)) { // The SDK has encoded it, so there is no other spelling.
		return nil
	}
	var p payload
	if err := json.Unmarshal(b.Payload, &p); err != nil {
		return fmt.Errorf("decode the plan of branch %s of %s: %w", b.Branch, b.Gid, err)
	}
	for _, name := range slices.Sorted(maps.Keys(p.Plan.Append)) {
		if h := l.history[name]; h != nil && h.needsRow && lacksRow { // The branch is passed again when the row is inserted.
			continue
		}
		if err := l.appendRow(ctx, tx, name, b.BranchKey, b.Account, p.Plan.Append[name]); err != nil {
			return fmt.Errorf("append branch %s of %s to %s: %w", b.Branch, b.Gid, name, err)
		}
	}
	return nil
}

func (l *layout) appendRow(ctx context.Context, tx *sql.Tx, table string, k barrier.BranchKey, account string, row fields) error {
	names, values := historyRow(k, account, row)
	h := l.history[table]
	if h == nil {
		into := "INTO " + joinEach(strings.SplitN(table, ".", 2), ".", l.quote) + " (" + joinEach(names, ", ", l.quote) + ")"
		return bulk.Exec(ctx, tx, l.dialect.InsertNew(into+" VALUES (?"+strings.Repeat(", ?", len(names)-1)+")"), values...)
	}
	columns := make([]*field, len(names))
	for i, name := range names {
		columns[i] = h.fields[name]
		if columns[i] == nil { // An earlier file has listed it.
			columns[i] = &field{column: &column{Type: textType}, sql: &catalog.Column{}, quoted: l.quote(name), placeholder: "?"}
		} else if text, isText := values[i].(string); isText && columns[i].Type == timestampType {
			values[i] = columns[i].argument(text)
		}
	}
	statement := "INSERT INTO " + h.sql.SQL() + " (" + quotedList(columns) + ") VALUES (" + placeholderList(columns) + ")" + h.skipExisting
	if !h.isReadable { // A count of 0 may be a repeat. The check reports the missing privilege.
		return bulk.Exec(ctx, tx, l.dialect.Q(statement), values...)
	}
	return l.write(ctx, tx, rowWrite{
		table: h.sql, statement: statement, columns: columns, args: values, orExists: h.selectOwn(), orExistsArgs: []any{k.Gid, k.Branch},
		isWritten: func() (bool, error) { return hasRow(ctx, tx, l.dialect.Q(h.selectOwn()), k.Gid, k.Branch) },
	})
}

// RemoveHistoryRows implements projection.HistoryTables. A table that admits no deletion keeps its row, so that the balance is
// still repaired. Drift scans then report that row.
func (t *table) RemoveHistoryRows(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) error {
	l := t.layout.Load()
	for _, name := range slices.Sorted(maps.Keys(l.history)) {
		err := l.attempt(ctx, tx, func() error {
			_, err := tx.ExecContext(ctx, l.dialect.Q("DELETE FROM "+l.history[name].sql.SQL()+" WHERE gid = ? AND branch_id = ?"), k.Gid, k.Branch)
			if sqlformat.LacksPrivilege(err) || sqlformat.IsRaised(err) {
				return fmt.Errorf("%w: %w", errRejected, err)
			}
			return err
		})
		if errors.Is(err, errRejected) {
			t.log.Warn("the history row of a removed posting stays; delete it yourself", "table", name, "gid", k.Gid, "branch", k.Branch, "err", err)
		} else if err != nil {
			return fmt.Errorf("delete branch %s of %s from %s: %w", k.Branch, k.Gid, name, err)
		}
	}
	return nil
}
