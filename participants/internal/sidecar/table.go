package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file reads the team's table. Every name in its statements is quoted.

// idsPerStatement is below every database's limit on arguments.
const idsPerStatement = 100

// table implements projection.Table.
type table struct {
	config *Config
	db     *sql.DB
	log    *slog.Logger
	layout atomic.Pointer[layout]
	// keepsReplaced is false if the database user may not use lockstep_replaced.
	keepsReplaced bool
}

func (l *layout) quote(name string) string { return catalog.Quote(l.dialect.Dialect, name) }

func (t *table) readAll(ctx context.Context, tx *sql.Tx, ids []string) (map[string]state, error) {
	l := t.layout.Load()
	if l.joinsReads {
		ctx = sqlconn.Joined(ctx)
	} else if sqlconn.IsAnnouncing(ctx) { // The query would run twice.
		return nil, nil
	}
	return l.readRows(ctx, tx, ids)
}

func (l *layout) readRows(ctx context.Context, q bulk.Querier, ids []string) (map[string]state, error) {
	found := make(map[string]state, len(ids))
	if slices.ContainsFunc(ids, l.isIDAccount) {
		found[idAccount] = state{}
	}
	for chunk := range slices.Chunk(slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return l.key.check(id) != nil }), idsPerStatement) {
		var args []any
		for _, id := range chunk {
			args = append(args, l.key.arguments(id)...)
		}
		err := l.scan(ctx, q, " WHERE "+l.key.among(len(chunk)), args, func(id string, row state) error {
			if !slices.Contains(chunk, id) { // A collation can match another spelling, which is another account.
				return nil
			}
			if _, isSecond := found[id]; isSecond {
				return l.sharedIDError(id)
			}
			found[id] = row
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// differences is replicated.Table.Columns. It gives a drift finding the table's names and values, instead of keys and units.
func (t *table) differences(ctx context.Context, tx *sql.Tx, id string, recorded state) (stored, expected map[string]any, _ error) {
	l := t.layout.Load()
	rows, err := l.readRows(ctx, tx, []string{id})
	if err != nil {
		return nil, nil, err
	}
	shown := l.show(recorded)
	for _, f := range l.fields {
		if f.isOwned(shown) && !f.matches(rows[id], shown) {
			put(&stored, "row."+f.sql.Name, f.storedValue(rows[id]))
			put(&expected, "row."+f.sql.Name, f.storedValue(shown))
		}
	}
	return stored, expected, nil
}

func (l *layout) sharedIDError(id string) error {
	return fmt.Errorf("several rows of %q have the id %q, so a change to one would overwrite the others; list all columns of the primary key under id, or remove the duplicates", l.Table, id)
}

// eachStored visits the rows of a query as texts. It reuses the slice.
func eachStored(ctx context.Context, q bulk.Querier, query string, args []any, columns int, visit func([]sql.NullString) error) error {
	stored, targets := make([]sql.NullString, columns), make([]any, columns)
	for i := range stored {
		targets[i] = &stored[i]
	}
	return sqlrows.Each(ctx, q, query, args, func(rows *sql.Rows) error {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		return visit(stored)
	})
}

func (l *layout) scan(ctx context.Context, q bulk.Querier, clause string, args []any, visit func(id string, row state) error) error {
	return eachStored(ctx, q, l.dialect.Q(l.selectRows+clause), args, len(l.key)+len(l.fields), func(stored []sql.NullString) error {
		var row state
		for i, f := range l.fields {
			f.read(&row, stored[len(l.key)+i])
		}
		return visit(l.key.join(stored), row)
	})
}

// List implements projection.Rows.
func (t *table) List(ctx context.Context, q bulk.Querier, after *string, limit int) ([]string, error) {
	return t.layout.Load().listWhere(ctx, q, "", nil, after, limit)
}

// listWhere is List with a further condition, which starts with AND.
func (l *layout) listWhere(ctx context.Context, q bulk.Querier, clause string, args []any, after *string, limit int) ([]string, error) {
	if after != nil {
		if len(l.key.split(*after)) != len(l.key) {
			return nil, invalid("the cursor %.80q is not a key of %q", *after, l.Table)
		}
		follows, key := l.key.follows(l.key.arguments(*after))
		clause, args = clause+" AND "+follows, slices.Concat(args, key)
	}
	// A bare name could mean the selected text instead of the column.
	order := joinEach(l.key, ", ", func(f *field) string { return "t." + f.quoted })
	return l.selectIDs(ctx, q, fmt.Sprint(clause, " ORDER BY ", order, " LIMIT ", limit), args...)
}

// selectIDs takes a clause that follows a condition.
func (l *layout) selectIDs(ctx context.Context, q bulk.Querier, clause string, args ...any) (ids []string, _ error) {
	query := l.dialect.Q("SELECT " + selectedList(l.key) + " FROM " + l.sql.SQL() + " t WHERE " + l.key.isPresent() + clause)
	err := eachStored(ctx, q, query, args, len(l.key), func(stored []sql.NullString) error {
		ids = append(ids, l.key.join(stored))
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the ids of %q: %w", l.Table, err)
	}
	return ids, nil
}

func (l *layout) records() replicated.Stored[state] {
	return replicated.Stored[state]{Dialect: l.dialect, Name: l.StoredName()}
}

type recordPage = []replicated.StoredAccount[state]

// errEnough ends eachPage early.
var errEnough = errors.New("no further page is needed")

// eachPage visits the records of the table's rows, with their ids. tx reads the page's snapshot.
func (l *layout) eachPage(ctx context.Context, db *sql.DB, visit func(tx *sql.Tx, page recordPage) error) error {
	return l.eachPageOfFile(ctx, db, func(tx *sql.Tx, page recordPage) error {
		var own recordPage
		for _, a := range page {
			if id, isOwn := l.rowID(a.ID); isOwn && (!l.isMember() || a.Current.exists()) {
				a.ID = id
				own = append(own, a)
			}
		}
		return visit(tx, own)
	})
}

// rowID returns the id of an account's row, if that belongs to this table.
func (l *layout) rowID(account string) (id string, isOwn bool) {
	if !l.isMember() {
		return account, true
	}
	table, id := rowOf(account)
	return id, table == l.Table
}

// eachPageOfFile visits the records of all tables in the file, with the names of their accounts.
func (l *layout) eachPageOfFile(ctx context.Context, db *sql.DB, visit func(tx *sql.Tx, page recordPage) error) error {
	for after := ""; ; {
		tx, err := l.dialect.BeginRead(ctx, db)
		if err != nil {
			return fmt.Errorf("begin to read the accounts of %q: %w", l.Table, err)
		}
		page, next, err := l.records().Page(ctx, tx, after)
		if err == nil {
			err = visit(tx, slices.DeleteFunc(page, func(a replicated.StoredAccount[state]) bool { return l.isIDAccount(a.ID) }))
		}
		if errors.Is(err, errEnough) {
			return tx.Rollback()
		}
		if err := errors.Join(err, tx.Rollback()); err != nil || next == "" {
			return err
		}
		after = next
	}
}
