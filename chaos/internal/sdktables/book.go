package sdktables

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// Read presents the tables as a double-entry ledger, so that the suite's checkers apply unchanged.
// Balances and held amounts come from the author's table, and transfers from lockstep_entry. Without a column for them, so do the held amounts.
func (t Tables) Read(ctx context.Context, region string) (b check.Book, err error) {
	err = t.snapshot(ctx, func(tx *sql.Tx) (err error) {
		if b, err = t.readLedger(ctx, tx); err == nil {
			b.Rows, err = t.barrierRows(ctx, tx)
		}
		return err
	})
	b.Region = region
	return b, err
}

func (t Tables) readLedger(ctx context.Context, tx *sql.Tx) (check.Book, error) {
	b := book{tables: t, debits: map[string]int64{}, holds: map[string]int64{}}
	err := errors.Join(
		t.each(ctx, tx, "SELECT gid, branch_id, account, amount, currency, debit, state FROM lockstep_entry ORDER BY gid, branch_id", b.scanEntry),
		t.each(ctx, tx, "SELECT {id}, coalesce({available}, 0), coalesce({held}, 0) FROM {accounts}", b.scanAccount))
	return b.Book, err
}

type book struct {
	check.Book
	tables        Tables
	debits, holds map[string]int64 // posted and pending, by account
}

func (b *book) scanEntry(rows *sql.Rows) error {
	t := check.Transfer{Kind: "hold", Credit: "house:passage:" + proc.Currencies[0]}
	var debit bool
	if err := rows.Scan(&t.Gid, &t.Branch, &t.Debit, &t.Amount, &t.Currency, &debit, &t.State); err != nil {
		return err
	}
	t.ID, t.Currency = t.Gid+":"+t.Branch, cmp.Or(t.Currency, proc.Currencies[0])
	if !debit {
		t.Debit, t.Credit = t.Credit, t.Debit
	}
	b.Transfers = append(b.Transfers, t)
	if t.State == "pending" {
		b.holds[t.Debit] += t.Amount
	}
	if t.State == "posted" {
		b.debits[t.Debit] += t.Amount
		for _, side := range [][2]string{{"debit", t.Debit}, {"credit", t.Credit}} {
			b.Entries = append(b.Entries, check.Entry{Gid: t.Gid, Branch: t.Branch, Direction: side[0], Account: side[1], Amount: t.Amount, Currency: t.Currency, Transfer: t.ID})
		}
	}
	return nil
}

func (b *book) scanAccount(rows *sql.Rows) error {
	a := check.Account{Currency: proc.Currencies[0]}
	var availableText, heldText string
	if err := rows.Scan(&a.ID, &availableText, &heldText); err != nil || b.tables.isAdopted(a.ID) {
		return err
	}
	available, err := accounttable.Units(availableText, b.tables.scale)
	if a.DebitsPending = b.holds[a.ID]; err == nil && b.tables.hasHeld {
		a.DebitsPending, err = accounttable.Units(heldText, b.tables.scale)
	}
	if err != nil {
		return fmt.Errorf("account %s: %w", a.ID, err)
	}
	// The author's table has only a net balance. An error in it appears as an error in the credits.
	a.DebitsPosted = b.debits[a.ID]
	a.CreditsPosted = available + a.DebitsPending + a.DebitsPosted
	b.Accounts = append(b.Accounts, a)
	b.Entries = append(b.Entries, check.Entry{Direction: "credit", Account: a.ID, Amount: proc.Deposit, Currency: a.Currency})
	return nil
}
