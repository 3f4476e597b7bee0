package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

const (
	accountPrefix = "acct"
	deposit       = 1_000_000
)

// copyAccounts copies the rows of account 0; its arguments are the last and the first number.
// Opening a million through the API would take most of an hour.
const copyAccounts = `
INSERT INTO ledger_account SELECT (jsonb_populate_record(a, jsonb_build_object('id', 'acct' || n))).*
	FROM ledger_account a, generate_series(%[2]d, %[1]d) n WHERE a.id = 'acct0';
INSERT INTO ledger_transfer SELECT (jsonb_populate_record(t, jsonb_build_object('id', replace(t.id, 'acct0', 'acct' || n), 'credit', 'acct' || n,
	'digest', left(encode(sha256(convert_to('{"Kind":"transfer","Gid":"","Branch":"","Of":"","Legs":[{"debit":"' || t.debit || '","credit":"acct' || n ||
		'","amount":' || t.amount || ',"currency":"' || t.currency || '"}]}', 'UTF8')), 'hex'), 32)))).*
	FROM ledger_transfer t, generate_series(%[2]d, %[1]d) n WHERE t.credit = 'acct0';
INSERT INTO ledger_entry SELECT (jsonb_populate_record(e, jsonb_build_object('transfer_id', replace(e.transfer_id, 'acct0', 'acct' || n), 'account', replace(e.account, 'acct0', 'acct' || n)))).*
	FROM ledger_entry e, generate_series(%[2]d, %[1]d) n WHERE e.transfer_id LIKE '%%acct0';
INSERT INTO ledger_buffer (account, day, debit, credit) SELECT debit, 0, amount * (%[1]d - %[2]d + 1), 0 FROM ledger_transfer WHERE credit = 'acct0';
ANALYZE ledger_account, ledger_transfer, ledger_entry`

func (e *environment) fund(ctx context.Context, r *proc.Region, accounts int) (err error) {
	response, err := e.https.Send(ctx, http.MethodPost, "https://"+r.Secured.Wallet+"/accounts", "", fmt.Sprintf(`{"id":"acct0","balance":%d}`, deposit))
	if err != nil {
		return err
	}
	if response.Status != http.StatusOK {
		return fmt.Errorf("open acct0: %s", response)
	}
	db, _, err := sqldb.Open(ctx, r.DB)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	// The audit lists every account, so it checks the first copy before the others are made.
	if _, err := db.ExecContext(ctx, fmt.Sprintf(copyAccounts, 1, 1)); err != nil {
		return err
	}
	if err := e.audit(ctx, r); err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, fmt.Sprintf(copyAccounts, accounts-1, 2))
	return err
}

// audit fails if the drift scanner would report a transfer as damaged.
func (e *environment) audit(ctx context.Context, r *proc.Region) error {
	var audit struct {
		Ledger struct{ Damaged []json.RawMessage }
	}
	if err := e.https.FetchJSON(ctx, "https://"+r.Secured.Wallet+"/lockstep/audit?since=0", &audit); err != nil || len(audit.Ledger.Damaged) == 0 {
		return err
	}
	return fmt.Errorf("the ledger reports a copied deposit as damaged: %s", audit.Ledger.Damaged[0])
}

// ledgerTotals are what every region must agree on once it has caught up.
type ledgerTotals struct {
	balance, debits, held int64
	hash                  string
}

func totalsOf(ctx context.Context, r *proc.Region) (t ledgerTotals, _ error) {
	err := bench.Query(ctx, r.DB, `SELECT sum(credits_posted - debits_posted), sum(debits_posted), sum(debits_pending + credits_pending),
		sum(hashtext(id || ' ' || credits_posted || ' ' || debits_posted))::text FROM ledger_account WHERE id LIKE 'acct%'`, []any{&t.balance, &t.debits, &t.held, &t.hash}, nil)
	return t, err
}

// verify waits until the regions have equal accounts, with all of the money and one debit for each committed payment.
func (e *environment) verify(ctx context.Context, payments int64) error {
	want := ledgerTotals{debits: payments}
	for _, list := range e.accounts {
		want.balance += int64(len(list)) * deposit
	}
	return bench.Await(ctx, time.Second, func() (wrong error) {
		for i, r := range e.regions {
			got, err := totalsOf(ctx, r)
			if i == 0 {
				want.hash = got.hash
			}
			if err != nil || got != want {
				wrong = errors.Join(wrong, err, fmt.Errorf("%s has %+v, want %+v", r.Name, got, want))
			}
		}
		return wrong
	})
}
