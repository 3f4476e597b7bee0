package demo

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file counts the money. It reads the participants' tables with statements of its own and shares nothing with what
// finds and repairs drift.

// book is the content of one region's payment database.
type book struct {
	balances map[string]int64 // of buyers and merchants, in minor units
	sold     int64            // items
	charges  map[string]int   // by order number
	holds    int
	states   map[string]string // every used account, as stored
}

// storedAccount has the fields of shop_account.state that the count needs.
type storedAccount struct {
	Deposited, Received, Spent int64
	Holds                      int
	Pending, Events            []struct {
		Open struct{ Balance int64 }
		Pay  *struct {
			OrderNo string `json:"order_no"`
		}
	}
}

func buyerAccount(id string) string { return "buyer:{" + id + "}" }

func (b *book) total() int64 {
	var n int64
	for _, v := range b.balances {
		n += v
	}
	return n
}

// readBook reads a region's book with one statement.
func readBook(ctx context.Context, address string) (b *book, err error) {
	db, _, err := sqldb.Open(ctx, address)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	rows, err := db.QueryContext(ctx, "SELECT id, kind, owner, state FROM shop_account WHERE state <> '{}'")
	if err != nil {
		return nil, err
	}
	b = &book{balances: map[string]int64{}, charges: map[string]int{}, states: map[string]string{}}
	for err == nil && rows.Next() {
		err = b.scan(rows)
	}
	return b, errors.Join(err, rows.Err(), rows.Close())
}

func (b *book) scan(rows *sql.Rows) error {
	var id, kind, owner, state string
	if err := rows.Scan(&id, &kind, &owner, &state); err != nil {
		return err
	}
	var a storedAccount
	if err := json.Unmarshal([]byte(state), &a); err != nil {
		return fmt.Errorf("account %s: %w", id, err)
	}
	b.states[id] = state
	b.holds += a.Holds + len(a.Pending)
	balance := a.Deposited + a.Received - a.Spent
	for _, e := range a.Events {
		if balance += e.Open.Balance; e.Pay != nil {
			b.charges[e.Pay.OrderNo]++
		}
	}
	switch kind {
	case "buyer", "merchant":
		b.balances[owner] = balance
	case "article":
		b.sold += a.Spent
	}
	return nil
}

// differs compares the book with what the clients were told.
func (b *book) differs(l *load) (wrong []string) {
	want, sold := map[string]int64{}, int64(0)
	for _, id := range l.buyers {
		want[id] = firstDeposit
	}
	for _, p := range l.purchases {
		if b.charges[p.no] != btoi(p.paid()) {
			wrong = append(wrong, fmt.Sprintf("%s was charged %d times, and its client was told %s", p.no, b.charges[p.no], p.answer))
		}
		if p.paid() {
			want[p.buyer] -= p.amount - p.refunded
			want[p.merchant] += p.amount - p.refunded
			sold++
		}
	}
	for _, id := range slices.Concat(l.buyers, l.merchants) {
		if b.balances[id] != want[id] {
			wrong = append(wrong, fmt.Sprintf("%s has %s, and should have %s", id, yuan(b.balances[id]), yuan(want[id])))
		}
	}
	if b.sold != sold {
		wrong = append(wrong, fmt.Sprintf("%d items were sold for %d paid orders", b.sold, sold))
	}
	return wrong
}

// unequal names the accounts that differ from another region's.
func (b *book) unequal(other *book) (wrong []string) {
	all := maps.Clone(b.states)
	maps.Copy(all, other.states)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if b.states[id] != other.states[id] {
			wrong = append(wrong, id+" differs between the regions")
		}
	}
	return wrong
}

// shopFile is the payment service's SQLite file within its directory.
const shopFile = "merchant.db"

// shopDatabase gives the address of a region's own database: a SQLite file, or a new database of the PostgreSQL given.
func (d *demo) shopDatabase(ctx context.Context, r *region) (address string, err error) {
	if !strings.HasPrefix(d.cfg.DB, "postgres") {
		return "sqlite:" + filepath.Join(r.dir, shopFile), nil // MySQL has one barrier per server: two regions need two
	}
	u, err := url.Parse(d.cfg.DB)
	if err != nil {
		return "", fmt.Errorf("--db: %w", err)
	}
	db, dialect, err := sqldb.Open(ctx, d.cfg.DB)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	name := "lockstep_demo_" + strings.ReplaceAll(r.name, "-", "_")
	if err := createDatabase(ctx, db, dialect, name); err != nil {
		return "", fmt.Errorf("--db: a database for the payment service of %s: %w; next: drop it, or give another server", r.name, err)
	}
	u.Path = "/" + name
	return u.String(), nil
}

func createDatabase(ctx context.Context, db *sql.DB, d sqldb.Dialect, name string) error {
	if d.Dialect != barrier.PostgreSQL {
		return fmt.Errorf("%s", d)
	}
	_, err := db.ExecContext(ctx, `CREATE DATABASE "`+name+`"`)
	return err
}
