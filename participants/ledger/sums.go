package ledger

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Sum is what an account's entries of a period come to in a currency: credits less debits, in minor units.
type Sum struct {
	Currency string
	Entries  int64
	Net      int64
}

// Sums adds an account's entries posted in [from, to), by currency.
func (l *Ledger) Sums(ctx context.Context, db Querier, account string, from, to time.Time) ([]Sum, error) {
	out, err := sqlrows.Collect(ctx, db, l.q(`SELECT currency, count(*), CAST(sum(CASE WHEN direction = 'credit' THEN amount ELSE -amount END) AS decimal(30)) FROM {p}entry
		WHERE account = ? AND posted_us >= ? AND posted_us < ? GROUP BY currency ORDER BY currency`), []any{account, from.UnixMicro(), to.UnixMicro()}, func(rows *sql.Rows, s *Sum) error {
		return rows.Scan(&s.Currency, &s.Entries, &s.Net)
	})
	if err != nil {
		return nil, fmt.Errorf("ledger: sums of %s: %w", account, err)
	}
	return out, nil
}

// GidOf is the global transaction that a transfer was a branch of, "" for none; sql.ErrNoRows, wrapped, if there is no such
// transfer.
func (l *Ledger) GidOf(ctx context.Context, db Querier, transfer string) (string, error) {
	h, err := l.header(ctx, db, transfer, "")
	if err != nil {
		return "", fmt.Errorf("ledger: transfer %s: %w", transfer, err)
	}
	return h.gid, nil
}

// PostedBy gives those of some transfers that have an entry of an account from before then. They are looked up by their ids alone: a
// database that took the account's index instead would read its whole life.
func (l *Ledger) PostedBy(ctx context.Context, db Querier, account string, transfers []string, then time.Time) (out []string, err error) {
	if len(transfers) == 0 {
		return nil, nil
	}
	args := make([]any, len(transfers))
	for i, id := range transfers {
		args[i] = id
	}
	entries, err := l.entries(ctx, db, "WHERE transfer_id IN (?"+strings.Repeat(", ?", len(transfers)-1)+") ORDER BY transfer_id", args...)
	for _, e := range entries {
		if e.Account == account && e.PostedAt.Before(then) && (len(out) == 0 || out[len(out)-1] != e.Transfer) {
			out = append(out, e.Transfer)
		}
	}
	return out, err
}

// NotPostedBy gives the transfers with ids in [first, end) whose entries of an account came at then or later, and all that are held now,
// whose entries are to come. Holds are found where the account's own side is insert only, as that of the house's is: they have an index.
func (l *Ledger) NotPostedBy(ctx context.Context, db Querier, account, first, end string, then time.Time) (out []string, err error) {
	hotDebit, hotCredit := "state = 'pending' AND debit_shard = -1 AND debit = ?", "state = 'pending' AND credit_shard = -1 AND credit = ?"
	if l.dialect == barrier.MySQL {
		hotDebit, hotCredit = "hot_debit = ?", "hot_credit = ?"
	}
	const held = " UNION SELECT id FROM {p}transfer WHERE "
	later, err := sqlrows.Column[string](ctx, db, l.q("SELECT transfer_id FROM {p}entry WHERE account = ? AND posted_us >= ? AND transfer_id >= ? AND transfer_id < ?"+held+hotDebit+held+hotCredit),
		account, then.UnixMicro(), first, end, account, account)
	if err != nil {
		return nil, fmt.Errorf("ledger: what %s had not by %s: %w", account, then, err)
	}
	return append(out, later...), nil
}
