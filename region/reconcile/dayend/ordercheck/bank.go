package ordercheck

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// bank gives orders the keys of an account statement's entries.
type bank struct {
	mapping    *channelfile.Mapping
	statements []string
	day        string
	indexed    bool
}

// oneCurrency reports whether the mapping limits a bank's statement to its currency.
func (b *bank) oneCurrency() bool {
	return b != nil && b.mapping.Currency != "" && !b.mapping.Has("currency")
}

// key returns the entry that an order should match. A payment is a credit under its order number.
// A refund is a debit under its refund number or its order number, whichever the statement uses.
func (b *bank) key(ctx context.Context, tx *sql.Tx, l *channelfile.Line) (string, error) {
	account := b.mapping.Accounts[0]
	if l.Refund == "" {
		return dayend.EntryKey(account, l.Payment, false), nil
	}
	if err := b.indexDebits(ctx, tx); err != nil {
		return "", fmt.Errorf("reading the statement's debits: %w", err)
	}
	// Each debit is claimed once. An order may have several refunds, so its number counts only with the same amount.
	reference := labelFor("", l.Payment, l.Refund)
	err := tx.QueryRowContext(ctx, `DELETE FROM debit WHERE ?4 AND reference = (SELECT reference FROM debit
		WHERE reference = ?1 OR reference = ?2 AND amount = ?3 ORDER BY reference <> ?1 LIMIT 1) RETURNING reference`,
		l.Refund, l.Payment, l.Amount, l.State == channelfile.Paid).Scan(&reference)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", fmt.Errorf("finding the debit of refund %q: %w", l.Refund, err)
	}
	return dayend.EntryKey(account, reference, true), nil
}

func (b *bank) indexDebits(ctx context.Context, tx *sql.Tx) error {
	if b.indexed {
		return nil
	}
	b.indexed = true
	if _, err := tx.ExecContext(ctx, "CREATE TABLE debit (reference text, amount bigint, PRIMARY KEY (reference, amount)) WITHOUT ROWID"); err != nil {
		return err
	}
	for _, path := range b.statements {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		_, err = b.mapping.ReadDay(f, b.day, func(l *channelfile.Line) error {
			if !l.Debit {
				return nil
			}
			_, err := tx.ExecContext(ctx, "INSERT OR IGNORE INTO debit VALUES (?, ?)", l.Transfer, l.Amount)
			return err
		}, func(channelfile.Bad) error { return nil }) // loading the statement has made these cases
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
