package protocoltest

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// This file is the participant that the vectors assume. Its database has one account.

type debit struct {
	Amount int64 `json:"amount"`
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openDatabase(t *testing.T) *sql.DB {
	db, err := barrier.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), "db"))
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, barrier.Migrate(t.Context(), db, barrier.SQLite))
	_, err = db.Exec(`CREATE TABLE account (available int, held int); INSERT INTO account VALUES (100, 0); CREATE TABLE hold (gid, branch, amount)`)
	must(t, err)
	return db
}

// move adds multiples of the amount to the available and the held funds.
func move(available, held int64) branch.Op[debit] {
	return func(ctx context.Context, tx *sql.Tx, _ *barrier.Call, d debit) error {
		_, err := tx.ExecContext(ctx, `UPDATE account SET available = available + ?, held = held + ?`, available*d.Amount, held*d.Amount)
		return err
	}
}

func try(ctx context.Context, tx *sql.Tx, call *barrier.Call, d debit) error {
	var available int64
	if err := tx.QueryRowContext(ctx, `SELECT available FROM account`).Scan(&available); err != nil {
		return err
	}
	if available < d.Amount || call.Policy().Risk == barrier.RiskBlock {
		return barrier.ErrRefused
	}
	_, err := tx.ExecContext(ctx, `INSERT INTO hold VALUES (?, ?, ?)`, call.Gid, call.BranchID, d.Amount)
	return errors.Join(err, move(-1, 1)(ctx, tx, call, d))
}

var endings = map[string]branch.Op[debit]{barrier.OpConfirm: move(0, -1), barrier.OpCancel: move(1, -1)}

type movable struct{}

func (movable) Take(ctx context.Context, tx *sql.Tx, _ int, _ []barrier.Row) (json.RawMessage, error) {
	var funds [2]int64
	if err := tx.QueryRowContext(ctx, `SELECT available, held FROM account`).Scan(&funds[0], &funds[1]); err != nil {
		return nil, err
	}
	if err := move(1, -1)(ctx, tx, nil, debit{funds[1]}); err != nil {
		return nil, err
	}
	return json.Marshal(funds)
}

func (movable) Give(ctx context.Context, tx *sql.Tx, _ int, data json.RawMessage, _, _ []barrier.Row) error {
	var funds [2]int64
	if err := json.Unmarshal(data, &funds); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, `UPDATE account SET available = ?, held = ?`, funds[0], funds[1])
	return err
}

func (movable) Settle(ctx context.Context, tx *sql.Tx, gid, branchID, op string) error {
	var d debit
	err := tx.QueryRowContext(ctx, `SELECT amount FROM hold WHERE gid = ? AND branch = ?`, gid, branchID).Scan(&d.Amount)
	if errors.Is(err, sql.ErrNoRows) {
		return barrier.ErrNotTried
	} else if err != nil {
		return err
	}
	return endings[op](ctx, tx, nil, d)
}

type endpoint struct {
	url string
	db  *sql.DB
}

func serve(t *testing.T, db *sql.DB, placement string, settles bool) endpoint {
	b, err := barrier.New(db, barrier.SQLite, barrier.Options{})
	must(t, err)
	p := branch.New(b, branch.Options{})
	t.Cleanup(p.Close)
	tcc := branch.TCC[debit]{Try: try, Confirm: endings[barrier.OpConfirm], Cancel: endings[barrier.OpCancel]}
	if placement == "replicated" {
		tcc.Apply = move(-1, 0)
	}
	if placement == "replicated" || settles {
		p.Move(movable{})
	}
	branch.HandleTCC(p, "debit", tcc)
	server := httptest.NewServer(p.Handler())
	t.Cleanup(server.Close)
	return endpoint{server.URL, db}
}
