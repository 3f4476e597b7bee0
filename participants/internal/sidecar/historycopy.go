package sidecar

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file implements projection.HistoryTables. A value travels in its database's own spelling.

const (
	keysPerPage = 2000
	// argumentsPerInsert is below every database's limit.
	argumentsPerInsert = 20_000
	// bytesPerInsert is below MySQL's smallest usual packet.
	bytesPerInsert = 1 << 20
	hasKey         = "gid IS NOT NULL AND branch_id IS NOT NULL"
)

// sharedHistory returns the names of the tables that are copied and compared.
func (c *Config) sharedHistory() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.History)), func(name string) bool { return slices.Contains(c.RegionalHistory, name) })
}

// HasHistoryTables implements projection.HistoryTables.
func (t *table) HasHistoryTables() bool { return len(t.layout.Load().sharedHistory()) > 0 }

// sharedTable returns a history table, or why it cannot be used.
func (l *layout) sharedTable(name string) (_ *historyTable, problem string) {
	switch h := l.history[name]; {
	case !slices.Contains(l.sharedHistory(), name):
		return nil, "a region's file does not list it as a shared history table"
	case !h.isReadable:
		return nil, "a region's database user lacks SELECT on it"
	default:
		return h, ""
	}
}

// checkHistoryKeys finds rows that cannot be copied, because nothing identifies them.
func (l *layout) checkHistoryKeys(ctx context.Context, db *sql.DB) error {
	problems, err := l.keylessHistory(ctx, db)
	for _, problem := range problems {
		l.findings.add(Obstacle, "%s", problem)
	}
	return err
}

func (l *layout) keylessHistory(ctx context.Context, db *sql.DB) (problems []string, _ error) {
	for _, name := range l.sharedHistory() {
		h, _ := l.sharedTable(name)
		if h == nil {
			continue
		}
		if isKeyless, err := hasRow(ctx, barrier.Reading(db), "SELECT 1 FROM "+h.sql.SQL()+" WHERE NOT ("+hasKey+") LIMIT 1"); err != nil {
			return nil, fmt.Errorf("look for rows of %q without a gid: %w", name, err)
		} else if isKeyless {
			problems = append(problems, fmt.Sprintf("the history table %q has rows with NULL in gid or branch_id, which stay in this region; give each a pair of values of its own", name))
		}
	}
	return problems, nil
}

// ListHistoryRows implements projection.HistoryTables.
func (t *table) ListHistoryRows(ctx context.Context, from history.RowCursor) (list history.RowList, _ error) {
	l := t.layout.Load()
	names := slices.DeleteFunc(l.sharedHistory(), func(name string) bool { return name < from.Table })
	if len(names) == 0 {
		return list, nil
	}
	if list.Table = names[0]; len(names) > 1 {
		list.Next = &history.RowCursor{Table: names[1]}
	}
	h, problem := l.sharedTable(list.Table)
	if list.Problem = problem; h == nil {
		return list, nil
	}
	query := "SELECT gid, branch_id, account FROM " + h.sql.SQL() + " WHERE " + hasKey
	var args []any
	if after := from.After; after != nil && from.Table == list.Table {
		query, args = query+" AND gid >= ? AND (gid > ? OR branch_id > ?)", []any{after.Gid, after.Gid, after.Branch}
	}
	query = l.dialect.Q(fmt.Sprint(query, " ORDER BY gid, branch_id LIMIT ", keysPerPage))
	err := eachStored(ctx, barrier.Reading(t.db), query, args, len(historyKey), func(stored []sql.NullString) error {
		list.Keys = append(list.Keys, history.RowKey{Gid: stored[0].String, Branch: stored[1].String, Account: stored[2].String})
		return nil
	})
	if err != nil {
		return list, fmt.Errorf("list the rows of %q: %w", list.Table, err)
	}
	if len(list.Keys) == keysPerPage {
		list.Next = &history.RowCursor{Table: list.Table, After: &list.Keys[keysPerPage-1]}
	}
	return list, nil
}

// eachHistoryRow visits the rows of some keys, with the gid and the branch before the given columns.
func (l *layout) eachHistoryRow(ctx context.Context, q bulk.Querier, h *historyTable, keys []history.RowKey, columns []*field, visit func(barrier.BranchKey, []sql.NullString)) error {
	const keysPerStatement = 500
	selected := selectedList(slices.Concat([]*field{h.fields["gid"], h.fields["branch_id"]}, columns))
	for chunk := range slices.Chunk(keys, keysPerStatement) {
		wanted := map[barrier.BranchKey]bool{}
		var gids []any
		for _, k := range chunk {
			wanted[barrier.BranchKey{Gid: k.Gid, Branch: k.Branch}] = true
			gids = append(gids, k.Gid)
		}
		query := l.dialect.Q("SELECT " + selected + " FROM " + h.sql.SQL() + " WHERE gid IN (?" + strings.Repeat(", ?", len(gids)-1) + ")")
		err := eachStored(ctx, q, query, gids, 2+len(columns), func(stored []sql.NullString) error {
			if k := (barrier.BranchKey{Gid: stored[0].String, Branch: stored[1].String}); wanted[k] {
				visit(k, stored[2:])
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("read %d rows of %q: %w", len(chunk), h.sql.Name, err)
		}
	}
	return nil
}

// HistoryRowStates implements projection.HistoryTables.
func (t *table) HistoryRowStates(ctx context.Context, tx *sql.Tx, query history.RowQuery) (answer history.RowStates, _ error) {
	l := t.layout.Load()
	h, problem := l.sharedTable(query.Table)
	if h == nil {
		return history.RowStates{Problem: problem}, nil
	}
	exists := map[barrier.BranchKey]bool{}
	if err := l.eachHistoryRow(ctx, tx, h, query.Keys, nil, func(k barrier.BranchKey, _ []sql.NullString) { exists[k] = true }); err != nil {
		return answer, err
	}
	answer.RepeatsRows = !h.sql.IsUnique([]string{h.fields["gid"].sql.Name, h.fields["branch_id"].sql.Name})
	answer.States = make([]history.RowState, len(query.Keys))
	var children []replicated.PostedBranch
	for i, k := range query.Keys {
		answer.States[i].Exists = exists[barrier.BranchKey{Gid: k.Gid, Branch: k.Branch}]
		if !answer.States[i].Exists && h.needsRow && k.Account != "" {
			var child replicated.PostedBranch
			child.Account = k.Account
			children = append(children, child)
		}
	}
	lacksRow, err := l.missingParents(ctx, tx, children)
	for i, k := range query.Keys {
		answer.States[i].LacksParent = lacksRow[k.Account]
	}
	return answer, err
}

// copiedField reads and writes any column as a text.
func copiedField(d barrier.Dialect, c *catalog.Column) *field {
	f := newField(d, column{Type: rawType}.named(c.Name), c)
	if d == barrier.MySQL && c.Class == catalog.Boolean {
		f.placeholder = "? + 0"
	}
	return f
}

// isCopied leaves out a serial column, whose values would collide with those that the other region generates.
func isCopied(c *catalog.Column) bool { return c != nil && !c.Serial && !c.Computed }

// ReadHistoryRows implements projection.HistoryTables.
func (t *table) ReadHistoryRows(ctx context.Context, query history.RowQuery) (history.Rows, error) {
	l, rows := t.layout.Load(), history.Rows{Table: query.Table}
	h, problem := l.sharedTable(query.Table)
	if h == nil {
		return rows, invalid("history table %.80q: %s", query.Table, problem)
	}
	var columns []*field
	for _, c := range h.sql.Columns {
		if isCopied(c) {
			columns, rows.Columns = append(columns, copiedField(h.sql.Dialect, c)), append(rows.Columns, c.Name)
		}
	}
	err := l.eachHistoryRow(ctx, barrier.Reading(t.db), h, query.Keys, columns, func(_ barrier.BranchKey, stored []sql.NullString) {
		values := make([]*string, len(stored))
		for i, value := range stored {
			if value.Valid {
				values[i] = &value.String
			}
		}
		rows.Values = append(rows.Values, values)
	})
	return rows, err
}

// WriteHistoryRows implements projection.HistoryTables. It skips existing rows. Its caller checks which rows exist afterwards.
func (t *table) WriteHistoryRows(ctx context.Context, rows history.Rows) (rejection string, _ error) {
	l := t.layout.Load()
	h, problem := l.sharedTable(rows.Table)
	if h == nil {
		return problem, nil
	}
	insert := historyInsert{layout: l, db: t.db, table: h}
	for _, name := range rows.Columns {
		if !isCopied(h.sql.Column(name)) {
			return fmt.Sprintf("this region cannot store column %.80q; run the same migrations in every region", name), nil
		}
		insert.columns = append(insert.columns, copiedField(h.sql.Dialect, h.sql.Column(name)))
	}
	if len(rows.Columns) == 0 || slices.ContainsFunc(rows.Values, func(values []*string) bool { return len(values) != len(rows.Columns) }) {
		return "", invalid("each row needs one value for each column")
	}
	return insert.all(ctx, rows.Values)
}

// historyInsert stores copied rows.
type historyInsert struct {
	layout  *layout
	db      *sql.DB
	table   *historyTable
	columns []*field
}

// all halves a list that is too large or rejected, so that a rejected row keeps no other out.
func (in historyInsert) all(ctx context.Context, rows [][]*string) (rejection string, _ error) {
	var args []any
	size := 0
	for _, value := range slices.Concat(rows...) {
		if value == nil {
			args = append(args, nil)
		} else {
			args, size = append(args, *value), size+len(*value)
		}
	}
	if len(rows) == 0 {
		return "", nil
	}
	if fits := len(args) <= argumentsPerInsert && size <= bytesPerInsert; fits || len(rows) == 1 {
		err := in.insert(ctx, len(rows), args)
		switch isRejected := sqlformat.IsRejectedValue(err) || sqlformat.IsRaised(err); {
		case sqlformat.LacksPrivilege(err), isRejected && len(rows) == 1:
			return err.Error(), nil
		case !isRejected:
			return "", err
		}
	}
	first, err := in.all(ctx, rows[:len(rows)/2])
	if err != nil {
		return "", err
	}
	second, err := in.all(ctx, rows[len(rows)/2:])
	return cmp.Or(first, second), err
}

func (in historyInsert) insert(ctx context.Context, count int, args []any) error {
	row := "(" + placeholderList(in.columns) + ")"
	statement := insertInto(in.table.sql, in.columns) + " VALUES " + row + strings.Repeat(", "+row, count-1) + in.table.skipExisting
	if in.table.sql.Dialect == barrier.MySQL { // Every column is given, so no default depends on the zone.
		statement = inUTC(statement)
	}
	return in.layout.dialect.InLimitedTx(ctx, in.db, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, in.layout.dialect.Q(statement), args...)
		return err
	})
}
