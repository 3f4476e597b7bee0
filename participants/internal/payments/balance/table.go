package balance

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// Table is the service's table. A database that has it belongs to a replicated payment service.
const Table = "shop_account"

const columns = "id, state, kind, ref, owner, payment_state, due_ms, key_hash"

// balanceIDs selects the articles, buyers and merchants. The first bound lets the database stop before the orders.
const balanceIDs = "id < 'n' AND (id < 'c' OR id >= 'm')"

// fillFactor leaves each page room for a new version of an order or a balance. A version on another page is added to every index.
const fillFactor = 85

func (s *Service) migrate(ctx context.Context) error {
	dialect := bulk.Dialect{PostgreSQL: s.dialect.Dialect == barrier.PostgreSQL, MySQL: s.dialect.Dialect == barrier.MySQL}
	s.rows = &bulk.Table{Dialect: dialect, Name: Table, Columns: strings.Split(columns, ", "), KeyColumns: 1}
	text := "text"
	if s.dialect.Dialect == barrier.MySQL {
		text = "longtext"
	}
	onlyDue := ""
	if dialect.PostgreSQL { // Few orders are due. An existing full index is kept, and the queries of older releases can use either.
		onlyDue = " WHERE due_ms > 0"
	}
	err := s.dialect.MigrateFormat(ctx, s.db, s.options.Format,
		`CREATE TABLE IF NOT EXISTS shop_account (id varchar(128) PRIMARY KEY, state `+text+` NOT NULL, kind varchar(128) NOT NULL,
			ref varchar(128) NOT NULL, owner varchar(128) NOT NULL, payment_state varchar(16) NOT NULL, due_ms bigint NOT NULL)`,
		`CREATE INDEX IF NOT EXISTS shop_account_ref ON shop_account (kind, ref)`,
		`CREATE INDEX IF NOT EXISTS shop_account_owner ON shop_account (kind, owner, ref)`,
		`CREATE INDEX IF NOT EXISTS shop_account_due ON shop_account (due_ms)`+onlyDue,
		`ALTER TABLE shop_account ADD COLUMN key_hash bigint NOT NULL DEFAULT 0`,
		`CREATE INDEX IF NOT EXISTS shop_account_key ON shop_account (key_hash)`)
	if err != nil {
		return err
	}
	return s.dialect.SetFillFactor(ctx, s.db, Table, fillFactor)
}

func (s *Service) table() replicated.Table[core.Account] {
	return replicated.Table[core.Account]{
		Name: "shop", ListQuery: "SELECT id FROM shop_account", Balances: balanceIDs, OpenOnUse: true, CheckEveryPosting: s.options.CheckEveryPosting,
		ReadAll: s.readRows, ReadEncoded: s.readBalances, WriteAll: s.writeRows, Retain: s.retainUnlogged, Columns: s.readColumns,
	}
}

func (s *Service) writeRows(ctx context.Context, tx *sql.Tx, accounts []replicated.Row[core.Account]) error {
	rows := make([][]any, len(accounts))
	for i, a := range accounts {
		rows[i] = rowOf(a.ID, a.State, string(core.Encode(a.State)))
		if a.State.NeedsSale() {
			s.sales.add(a.ID)
		}
	}
	if err := s.listEntries(ctx, tx, accounts); err != nil {
		return err
	}
	if err := s.writeListing(ctx, tx, accounts); err != nil {
		return err
	}
	return s.rows.Upsert(ctx, tx, rows)
}

func rowOf(id string, a core.Account, encoded string) []any {
	x := core.IndexOf(id, a)
	return []any{id, encoded, x.Kind, x.Ref, x.Owner, x.PaymentState, x.DueMS, x.KeyHash}
}

func (s *Service) readRows(ctx context.Context, tx *sql.Tx, ids []string) (map[string]core.Account, error) {
	found := make(map[string]core.Account, len(ids))
	err := bulk.Select(ctx, tx, s.rows, "SELECT "+columns+" FROM shop_account WHERE id "+bulk.Keys, nil, ids, func(rows *sql.Rows) error {
		var id string
		var state sql.RawBytes
		var x core.Index
		if err := rows.Scan(&id, &state, &x.Kind, &x.Ref, &x.Owner, &x.PaymentState, &x.DueMS, &x.KeyHash); err != nil {
			return err
		}
		var a core.Account
		if json.Unmarshal(state, &a) != nil || x != core.IndexOf(id, a) && !mutant.On(mutant.TrustAlteredRows) {
			a.Altered = true
		}
		found[id] = a
		return nil
	})
	return found, err
}

// readBalances implements replicated.Table.ReadEncoded. It leaves out a row with a wrong derived column, so that readRows judges it.
func (s *Service) readBalances(ctx context.Context, db *sql.DB, first, last string) (map[string]string, error) {
	texts := map[string]string{}
	query := s.dialect.Q("SELECT " + columns + " FROM shop_account WHERE id >= ? AND id <= ? AND " + balanceIDs)
	err := sqlrows.Each(ctx, db, query, []any{first, last}, func(rows *sql.Rows) error {
		var id, state string
		var x core.Index
		err := rows.Scan(&id, &state, &x.Kind, &x.Ref, &x.Owner, &x.PaymentState, &x.DueMS, &x.KeyHash)
		if x.Kind != core.KindOrder && x == core.IndexOf(id, core.Account{}) { // Only an order's columns depend on its state.
			texts[id] = state
		}
		return err
	})
	return texts, err
}

// readColumns implements replicated.Table.Columns.
func (s *Service) readColumns(ctx context.Context, tx *sql.Tx, id string, a core.Account) (stored, expected map[string]any, err error) {
	return s.rows.Compare(ctx, tx, [][]any{rowOf(id, a, string(core.Encode(a)))})
}

// ordersOfKeys returns the orders whose stamps may have one of the keys among some accounts.
func (s *Service) ordersOfKeys(ctx context.Context, ids []string) (orders []string, _ error) {
	var hashes []int64
	for _, id := range ids {
		if kind, _, _ := core.SplitID(id); kind == core.KindKey {
			hashes = append(hashes, core.KeyHash(id))
		}
	}
	err := bulk.Select(ctx, barrier.Reading(s.db), s.rows, "SELECT id FROM shop_account WHERE key_hash "+bulk.Keys, nil, hashes, func(rows *sql.Rows) error {
		var id string
		err := rows.Scan(&id)
		orders = append(orders, id)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("look up %d idempotency keys: %w", len(hashes), err)
	}
	return orders, nil
}

// scan visits this region's rows that match a SQL clause. Its order and limit apply within each database.
func (s *Service) scan(ctx context.Context, clause string, args []any, visit func(id string, a core.Account)) error {
	if s.shards != nil {
		return s.eachDatabase(func(database *Service) error { return database.scan(ctx, clause, args, visit) })
	}
	if err := storecheck.UnlessUnconfirmed(s.CheckStores(ctx)); err != nil {
		return err
	}
	return sqlrows.Each(ctx, barrier.Reading(s.db), s.dialect.Q("SELECT id, state FROM shop_account WHERE "+clause), args, func(rows *sql.Rows) error {
		var id string
		var state sql.RawBytes
		if err := rows.Scan(&id, &state); err != nil {
			return err
		}
		var a core.Account
		if err := json.Unmarshal(state, &a); err != nil {
			return fmt.Errorf("the row of account %q is damaged; run lockstep drift run: %w", id, err)
		}
		visit(id, a)
		return nil
	})
}
