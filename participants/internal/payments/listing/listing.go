// Package listing is the index behind the lists of payments, a buyer's history and the entries of a payout.
//
// Each region derives it from the accounts that it writes, in the same transaction, so it follows every handover, failover and recovery.
// A row is only a hint: a page derives its items from the accounts again, and no decision about money reads it.
// check.go adds the rows that older releases have not written.
package listing

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// Source describes the accounts that an Index follows.
type Source struct {
	// Table has the columns id and state.
	Table *bulk.Table
	// Listed is false for an account that never has items.
	Listed func(account string) bool
	// Derive returns the items of a stored state.
	Derive func(account string, state []byte) ([]Item, error)
	// PostedTo is replicated.Accounts.PostedTo.
	PostedTo func(ctx context.Context, fromMS, beforeMS int64) (accounts []string, nextMS int64, _ error)
}

// Index is one table. It is safe for concurrent use.
type Index struct {
	db      *sql.DB
	dialect sqldb.Dialect
	table   *bulk.Table
	source  Source
	log     *slog.Logger
	// denied says why the table cannot be used, or is nil.
	denied error
	// caughtUp is set once this process has checked everything that was posted before its start.
	caughtUp atomic.Bool
	checking chan struct{} // held during a check
	// written tells the backfill that it competes with payments.
	written atomic.Bool
}

const columns = "bucket, tie, at_ms, class, by_merchant, by_buyer, account"

// Open creates the table if it is missing. If the database user may not create or write it, payments work and lists do not.
//
// All keys are integers. A new row is appended to the primary key, to its class and to its merchant; only its buyer's key is random.
// No two indexes start with the same column, so a query has only one that gives its order.
func Open(ctx context.Context, db *sql.DB, d sqldb.Dialect, name string, source Source, log *slog.Logger) (*Index, error) {
	x := &Index{db: db, dialect: d, source: source, log: log, checking: make(chan struct{}, 1), table: &bulk.Table{
		Dialect: source.Table.Dialect, Name: name, KeyColumns: 2, Columns: []string{"bucket", "tie", "at_ms", "class", "by_merchant", "by_buyer", "account"},
	}}
	statements := []string{"CREATE TABLE IF NOT EXISTS " + name + ` (bucket bigint NOT NULL, tie bigint NOT NULL, at_ms bigint NOT NULL, class bigint NOT NULL,
		by_merchant bigint NOT NULL, by_buyer bigint NOT NULL, account varchar(128) NOT NULL, PRIMARY KEY (bucket, tie))`}
	for _, column := range []string{"class", "by_merchant", "by_buyer"} {
		statements = append(statements, fmt.Sprintf("CREATE INDEX IF NOT EXISTS %[1]s_%[2]s ON %[1]s (%[2]s, at_ms, tie)", name, column))
	}
	err := d.Migrate(ctx, db, statements...)
	for _, probe := range []string{"UPDATE " + name + " SET class = class", "INSERT INTO " + name + " (" + columns + ") SELECT " + columns + " FROM " + name} {
		if err == nil {
			_, err = db.ExecContext(ctx, probe+" WHERE 1 = 0")
		}
	}
	if sqlformat.IsDenied(err) {
		x.denied = fmt.Errorf("%w: the database user cannot write table %s; run lockstep-participants migrate payments as a user who may create tables, apply its grants and restart the service", ErrNotReady, name)
		log.Warn("lists are unavailable", "err", x.denied, "cause", err)
	} else if err != nil {
		return nil, fmt.Errorf("create table %s: %w", name, err)
	}
	return x, nil
}

// Denied returns why Open could not set up the table, or nil.
func (x *Index) Denied() error { return x.denied }

// row is a row of the table, apart from its bucket.
type row struct {
	Position
	class, byMerchant, byBuyer int64
	account                    string
}

func rowOf(item Item) row {
	return row{item.Position(), int64(item.Class), keyOf(item.Merchant, item.Class), keyOf(item.Buyer, item.Class), item.Account}
}

// bucket starts the primary key. It spreads the items without a time, so that a lookup by it finds few rows.
func (r row) bucket() int64 { return cmp.Or(r.AtMS, -r.Tie) }

func (r row) columns() []any {
	return []any{r.bucket(), r.Tie, r.AtMS, r.class, r.byMerchant, r.byBuyer, r.account}
}

// rowsOf returns distinct rows in one order, so that two writers cannot deadlock.
func rowsOf(items []Item) []row {
	rows := make([]row, len(items))
	for i, item := range items {
		rows[i] = rowOf(item)
	}
	slices.SortFunc(rows, func(a, b row) int { return a.compare(b.Position) })
	return slices.CompactFunc(rows, func(a, b row) bool { return a.Position == b.Position })
}

// Write stores items in the transaction that writes their accounts.
func (x *Index) Write(ctx context.Context, tx *sql.Tx, items []Item) error {
	if x.denied != nil {
		return nil
	}
	if len(items) > 0 {
		x.written.Store(true)
	}
	return x.table.Upsert(ctx, tx, Rows(items))
}

// Rows returns the rows of some items, with their values in the order of the table's columns.
func Rows(items []Item) (values [][]any) {
	for _, r := range rowsOf(items) {
		values = append(values, r.columns())
	}
	return values
}

// inSnapshot runs reads that see one state of the database.
func (x *Index) inSnapshot(ctx context.Context, read func(*sql.Tx) error) error {
	tx, err := x.dialect.BeginRead(ctx, x.db)
	if err != nil {
		return fmt.Errorf("begin to read %s: %w", x.table.Name, err)
	}
	defer func() { _ = tx.Rollback() }()         // It has changed nothing.
	if x.dialect.Dialect == barrier.PostgreSQL { // With outdated statistics, the planner could read and sort all of a merchant's rows.
		if _, err := tx.ExecContext(ctx, "SELECT set_config('enable_sort', 'off', true), set_config('enable_seqscan', 'off', true)"); err != nil {
			return fmt.Errorf("choose index scans for %s: %w", x.table.Name, err)
		}
	}
	return read(tx)
}

// derive returns the current items of accounts. It gives a damaged account's error to damaged, which may ignore it.
func (x *Index) derive(ctx context.Context, tx *sql.Tx, accounts []string, damaged func(error) error) (items []Item, _ error) {
	query := "SELECT id, state FROM " + x.source.Table.Name + " WHERE id " + bulk.Keys
	err := bulk.Select(ctx, tx, x.source.Table, query, nil, accounts, func(rows *sql.Rows) error {
		var account string
		var state sql.RawBytes
		if err := rows.Scan(&account, &state); err != nil {
			return err
		}
		own, err := x.source.Derive(account, state)
		if err != nil {
			return damaged(fmt.Errorf("the row of account %q is damaged; run lockstep drift run: %w", account, err))
		}
		items = append(items, own...)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read %d accounts: %w", len(accounts), err)
	}
	return items, nil
}
