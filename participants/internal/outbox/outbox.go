// Package outbox lists the payments and refunds that may still need booking (docs/adr/0014-one-payment-service.md).
//
// Each region derives its own list from the accounts that it writes, as home or replica. A row is only a hint:
// amounts come from the account, adding a row again books nothing twice, and a lost row is derived again from its Source.
package outbox

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Item names one payment or refund, and the account that records it.
type Item struct {
	Merchant, ID, Account string
	AtMS                  int64
}

// Always is an AtMS that DropBefore never reaches.
const Always = math.MaxInt64

// Source derives the items of the accounts that were posted to from one time and before next, which is at most before.
type Source func(ctx context.Context, fromMS, beforeMS int64) (Derived, error)

// Derived is one page of a Source.
type Derived struct {
	Items  []Item
	NextMS int64
	// Incomplete means that an account is damaged, so its items are unknown.
	Incomplete bool
}

// Outbox is one table. It is safe for concurrent use.
type Outbox struct {
	db      *sql.DB
	dialect sqldb.Dialect
	table   *bulk.Table
	Source  Source
}

// Open creates the table if it is missing.
func Open(ctx context.Context, db *sql.DB, d sqldb.Dialect, table string, source Source) (*Outbox, error) {
	err := d.Migrate(ctx, db, "CREATE TABLE IF NOT EXISTS "+table+` (merchant varchar(64) NOT NULL, id varchar(64) NOT NULL,
		account varchar(128) NOT NULL, at_ms bigint NOT NULL, PRIMARY KEY (merchant, id))`)
	if err != nil {
		return nil, fmt.Errorf("create table %s: %w", table, err)
	}
	dialect := bulk.Dialect{PostgreSQL: d.Dialect == barrier.PostgreSQL, MySQL: d.Dialect == barrier.MySQL}
	return &Outbox{db, d, &bulk.Table{Dialect: dialect, Name: table, Columns: []string{"merchant", "id", "account", "at_ms"}, KeyColumns: 2}, source}, nil
}

// Derive lists what the table should have had.
func (o *Outbox) Derive(ctx context.Context, fromMS, beforeMS int64) (Derived, error) {
	return o.Source(ctx, fromMS, beforeMS)
}

func rowsOf(items []Item) (rows [][]any) {
	for _, item := range items {
		rows = append(rows, []any{item.Merchant, item.ID, item.Account, item.AtMS})
	}
	return rows
}

// Add lists items in the transaction that writes their accounts.
func (o *Outbox) Add(ctx context.Context, tx *sql.Tx, items []Item) error {
	return o.table.Ensure(ctx, tx, rowsOf(items))
}

// Replace is Add in a transaction of its own. It also changes the times of listed items.
func (o *Outbox) Replace(ctx context.Context, items []Item) error {
	return o.dialect.InLimitedTx(ctx, o.db, func(tx *sql.Tx) error { return o.table.Upsert(ctx, tx, rowsOf(items)) })
}

// Unlisted returns the items for which no row has the same merchant, id and account, and a time from fromMS on.
func (o *Outbox) Unlisted(ctx context.Context, items []Item, fromMS int64) ([]Item, error) {
	ids, listed := make([]string, len(items)), map[Item]bool{}
	for i, item := range items {
		ids[i] = item.ID
	}
	query := "SELECT merchant, id, account FROM " + o.table.Name + " WHERE at_ms >= ? AND id " + bulk.Keys
	err := bulk.Select(ctx, barrier.Reading(o.db), o.table, query, []any{fromMS}, ids, func(rows *sql.Rows) error {
		var item Item
		err := rows.Scan(&item.Merchant, &item.ID, &item.Account)
		listed[item] = true
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", o.table.Name, err)
	}
	return slices.DeleteFunc(slices.Clone(items), func(item Item) bool {
		item.AtMS = 0
		return listed[item]
	}), nil
}

// Remove takes items off the list.
func (o *Outbox) Remove(ctx context.Context, items []Item) error {
	if len(items) == 0 {
		return nil
	}
	keys := make([][]any, len(items))
	for i, item := range items {
		keys[i] = []any{item.Merchant, item.ID}
	}
	return o.dialect.InLimitedTx(ctx, o.db, func(tx *sql.Tx) error {
		_, err := o.table.Delete(ctx, tx, o.table.Columns[:2], keys)
		return err
	})
}

// DropBefore removes the items from before a time.
func (o *Outbox) DropBefore(ctx context.Context, atMS int64) error {
	if _, err := o.db.ExecContext(ctx, o.dialect.Q("DELETE FROM "+o.table.Name+" WHERE at_ms < ?"), atMS); err != nil {
		return fmt.Errorf("delete from %s: %w", o.table.Name, err)
	}
	return nil
}

// Count returns the number of items.
func (o *Outbox) Count(ctx context.Context) (n int, err error) {
	err = barrier.Reading(o.db).QueryRowContext(ctx, "SELECT count(*) FROM "+o.table.Name).Scan(&n)
	return n, err
}

// Page returns up to limit items after the given one, ordered by merchant and id.
func (o *Outbox) Page(ctx context.Context, after Item, limit int) (items []Item, _ error) {
	query := o.dialect.Q("SELECT merchant, id, account, at_ms FROM " + o.table.Name + " WHERE (merchant, id) > (?, ?) ORDER BY merchant, id LIMIT ?")
	err := sqlrows.Each(ctx, barrier.Reading(o.db), query, []any{after.Merchant, after.ID, limit}, func(rows *sql.Rows) error {
		var item Item
		err := rows.Scan(&item.Merchant, &item.ID, &item.Account, &item.AtMS)
		items = append(items, item)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", o.table.Name, err)
	}
	return items, nil
}
