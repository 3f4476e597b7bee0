package shop

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/format"
)

// Table is the service's table. A database that has it belongs to a replicated payment service.
const Table = "shop_account"

func (s *Service) migrate(ctx context.Context) error {
	text := "text"
	if s.dialect.Dialect == barrier.MySQL {
		text = "longtext"
	}
	return s.dialect.MigrateFormat(ctx, s.db, format.Shop,
		`CREATE TABLE IF NOT EXISTS shop_account (id varchar(128) PRIMARY KEY, state `+text+` NOT NULL, kind varchar(128) NOT NULL,
			ref varchar(128) NOT NULL, owner varchar(128) NOT NULL, payment_state varchar(16) NOT NULL, due_ms bigint NOT NULL)`,
		`CREATE INDEX IF NOT EXISTS shop_account_ref ON shop_account (kind, ref)`,
		`CREATE INDEX IF NOT EXISTS shop_account_owner ON shop_account (kind, owner, ref)`,
		`CREATE INDEX IF NOT EXISTS shop_account_due ON shop_account (due_ms, id)`)
}

// index has the columns that are derived from an account's id and state.
type index struct {
	kind, ref, owner, paymentState string
	// dueMS is when the order's next follow-up is due, or 0 if it has none.
	dueMS int64
}

func indexOf(id string, a account) (x index) {
	if x.kind, x.ref, x.owner = splitID(id); x.kind != kindOrder {
		return x
	}
	if p := a.payment(); p != nil {
		x.paymentState = string(p.State)
	}
	for _, f := range a.followUps() {
		x.dueMS = earliest(x.dueMS, f.dueMS)
	}
	return x
}

func (s *Service) table() replicated.Table[account] {
	write := func(statement string) func(context.Context, *sql.Tx, string, account) error {
		statement = s.dialect.Q(statement)
		return func(ctx context.Context, tx *sql.Tx, id string, a account) error {
			x := indexOf(id, a)
			_, err := tx.ExecContext(ctx, statement, string(encode(a)), x.kind, x.ref, x.owner, x.paymentState, x.dueMS, id)
			return err
		}
	}
	return replicated.Table[account]{
		Name: "shop", ListQuery: "SELECT id FROM shop_account", OpenOnUse: true, Read: s.readRow,
		Insert: write("INSERT INTO shop_account (state, kind, ref, owner, payment_state, due_ms, id) VALUES (?, ?, ?, ?, ?, ?, ?)"),
		Update: write("UPDATE shop_account SET state = ?, kind = ?, ref = ?, owner = ?, payment_state = ?, due_ms = ? WHERE id = ?"),
	}
}

func (s *Service) readRow(ctx context.Context, tx *sql.Tx, id string) (account, error) {
	var state []byte
	var x index
	err := tx.QueryRowContext(ctx, s.dialect.Q("SELECT state, kind, ref, owner, payment_state, due_ms FROM shop_account WHERE id = ?"), id).
		Scan(&state, &x.kind, &x.ref, &x.owner, &x.paymentState, &x.dueMS)
	if err != nil {
		return account{}, err
	}
	var a account
	if json.Unmarshal(state, &a) != nil || x != indexOf(id, a) {
		a.Altered = true
	}
	return a, nil
}

// scan visits this region's rows that match a SQL clause.
func (s *Service) scan(ctx context.Context, clause string, args []any, visit func(id string, a account)) (err error) {
	rows, err := barrier.Reading(s.db).QueryContext(ctx, s.dialect.Q("SELECT id, state FROM shop_account WHERE "+clause), args...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		var id string
		var state sql.RawBytes
		if err := rows.Scan(&id, &state); err != nil {
			return err
		}
		var a account
		if err := json.Unmarshal(state, &a); err != nil {
			return fmt.Errorf("the row of account %q is damaged; run lockstep drift run: %w", id, err)
		}
		visit(id, a)
	}
	return rows.Err()
}
