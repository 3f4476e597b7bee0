package ledger

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file replicates the opening of a wallet and changes of its state.

// wallet is the body of a lifecycle.Definition.
type wallet struct {
	Account
	Deposit int64 `json:"deposit"`
}

func (w wallet) at(revision int64) lifecycle.Definition {
	body, err := json.Marshal(w)
	if err != nil {
		panic(err) // Strings and integers always marshal.
	}
	return lifecycle.Definition{Account: w.ID, Revision: revision, Body: string(body)}
}

func parseWallet(d lifecycle.Definition) (w wallet, err error) {
	if err := json.Unmarshal([]byte(d.Body), &w); err != nil || w.ID != d.Account || !slices.Contains([]State{Open, Frozen, Closed}, w.State) {
		return w, errors.Join(fmt.Errorf("%w: malformed definition of account %q", barrier.ErrInvalid, d.Account), err)
	}
	return w, nil
}

func (w wallet) deposit() Transfer {
	return Transfer{ID: depositPrefix + w.ID, Legs: []Leg{{Debit: outside + w.Currency, Credit: w.ID, Minor: w.Deposit, Currency: w.Currency}}}
}

func (a Account) isWallet() bool {
	return a.Mode != Aggregated && !a.Overdraft && !strings.HasPrefix(a.ID, housePrefix)
}

// houseAccounts are the accounts that the wallets of a currency need.
func houseAccounts(currency string) []Account {
	return []Account{
		{ID: outside + currency, Currency: currency, Overdraft: true, Mode: Buffered, State: Open},
		{ID: paid + currency, Currency: currency, Overdraft: true, Mode: Buffered, State: Open},
		{ID: Passage(currency), Currency: currency, Overdraft: true, Mode: Direct, State: Open},
	}
}

func (l *Ledger) openHouseAccounts(ctx context.Context, tx *sql.Tx, currency string) error {
	for _, a := range houseAccounts(currency) {
		_, err := l.definition(ctx, tx, a.ID)
		if errors.Is(err, sql.ErrNoRows) {
			err = l.insertAccount(ctx, tx, a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func newDefinitions(n names) *lifecycle.Store {
	return &lifecycle.Store{Dialect: sqldb.Dialect{Dialect: n.dialect}, Prefix: n.text("{p}")}
}

// Definitions is for package branch, which replicates openings and state changes through it.
func (s Slots) Definitions() *lifecycle.Store { return s.definitions }

// changeAccount runs change, which must lock the account, and publishes the resulting definition in the same transaction.
// state is the account's new state, or "" if change does not set it.
func (l *Ledger) changeAccount(ctx context.Context, db *sql.DB, id string, state State, change func(*sql.Tx) error) error {
	if _, err := l.definitions.Available(ctx, db); err != nil {
		return err
	}
	strict, err := l.definitions.Strict(ctx, db)
	if strict != 0 && state != "" {
		err = l.definitions.AwaitPrevious(ctx, db, id)
	}
	if err != nil {
		return err
	}
	var definition lifecycle.Definition
	err = l.inTx(ctx, db, l.readCommitted(), func(tx *sql.Tx) error {
		if err := change(tx); err != nil {
			return err
		}
		w, revision, err := l.recordedWallet(ctx, tx, id)
		if err != nil || !w.isWallet() {
			return err
		}
		if state != "" {
			w.State, revision = state, max(revision, 1)+1
		}
		definition = w.at(max(revision, 1))
		if state == "" && revision > 0 && strict == 0 { // In a strict store, a repeat needs a confirmation too.
			return nil
		}
		return l.definitions.Put(ctx, tx, definition, true)
	})
	if err != nil {
		l.forget(id)
		return err
	}
	if definition.Account == "" { // Only wallets are replicated.
		return nil
	}
	return l.definitions.Flush(ctx, db, definition)
}

// storedWallet reads a wallet from the ledger's rows.
func (l *Ledger) storedWallet(ctx context.Context, tx *sql.Tx, id string) (w wallet, err error) {
	if w.Account, err = l.definition(ctx, tx, id); err != nil {
		return w, err
	}
	err = tx.QueryRowContext(ctx, l.q("SELECT coalesce(sum(amount), 0) FROM {p}transfer WHERE id = ?"), depositPrefix+id).Scan(&w.Deposit)
	return w, err
}

// recordedWallet reads a wallet's definition. Without one, it returns the stored wallet as revision 0.
func (l *Ledger) recordedWallet(ctx context.Context, tx *sql.Tx, id string) (w wallet, revision int64, err error) {
	record, err := l.definitions.Get(ctx, tx, id)
	switch {
	case err != nil:
	case record.Revision == 0:
		w, err = l.storedWallet(ctx, tx, id)
	default:
		w, err = parseWallet(record.Definition)
	}
	return w, record.Revision, err
}

// openWallet opens and locks a wallet. A repeat changes nothing, and a different opening is refused.
func (l *Ledger) openWallet(ctx context.Context, tx *sql.Tx, w wallet) (err error) {
	if !w.isWallet() || w.Deposit < 0 || w.Deposit > money.MinorMax {
		return fmt.Errorf("%w: account %q: a wallet has a deposit of 0 to %d, has no overdraft and is not aggregated", barrier.ErrInvalid, w.ID, int64(money.MinorMax))
	}
	if w.Account, err = w.normal(); err != nil {
		return err
	}
	l.forget(w.ID)
	if err := l.openHouseAccounts(ctx, tx, w.Currency); err != nil {
		return err
	}
	if err := l.insertAccount(ctx, tx, w.Account); err != nil {
		return err
	}
	if err := l.lockAccount(ctx, tx, w.ID); err != nil {
		return err
	}
	has, revision, err := l.recordedWallet(ctx, tx, w.ID)
	has.State = w.State
	switch {
	case err != nil:
		return err
	case has.Account != w.Account:
		return &Refusal{Reason: AccountExists, Field: "id", Account: w.ID, Detail: "it was opened as " + has.at(0).Body}
	case has.Deposit == w.Deposit:
		return nil
	case has.Deposit != 0 || revision > 0:
		return &Refusal{Reason: AccountExists, Field: "balance", Account: w.ID, Detail: "it was opened with another deposit"}
	}
	return l.enter(ctx, tx, w.deposit(), kindTransfer, true)
}

// receiveDefinition opens the wallet if necessary and takes over a newer state.
func (l *Ledger) receiveDefinition(ctx context.Context, tx *sql.Tx, d lifecycle.Definition, home bool) error {
	w, err := parseWallet(d)
	if err != nil {
		return err
	}
	opening := w
	opening.State = Open
	if err := l.openWallet(ctx, tx, opening); err != nil {
		return err
	}
	local, revision, err := l.recordedWallet(ctx, tx, w.ID)
	switch {
	case err != nil:
		return err
	case !d.Supersedes(local.at(max(revision, 1))):
		if revision > 0 {
			return nil
		}
		return l.definitions.Put(ctx, tx, local.at(1), local != w)
	case home:
		err = l.setState(ctx, tx, w.ID, w.State)
		if errors.Is(err, barrier.ErrRefused) {
			// Only the home knows the current balance and holds. It overrules the change in every region.
			return l.definitions.Put(ctx, tx, local.at(d.Revision+1), true)
		}
	default:
		_, err = tx.ExecContext(ctx, l.q("UPDATE {p}account SET state = ? WHERE id = ?"), w.State, w.ID)
	}
	if err != nil {
		return err
	}
	return l.definitions.Put(ctx, tx, d, false)
}
