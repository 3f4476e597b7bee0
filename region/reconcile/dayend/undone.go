package dayend

import (
	"context"
	"database/sql"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file explains in the sums what the business reconciliation reverses: the payment is in ours of the day on which it was long, the
// refund in ours of the day on which it was made, and the channel has neither.

// straddler is an order that our sums of a period have so many times more than the channel's. A refund's amount is negative.
type straddler struct {
	key, currency string
	amount, times int64
}

// undone in the pool's left_day says that a row never waits there: it is a refund that reversed a payment, at its own time.
const undone = "undone"

// undoing is the refund that reversed what is long, for the pool; nil where nothing had to go back.
func (b *Book) undoing(ctx context.Context, ours Ours, f *Finding) (*pooled, error) {
	if f.Kind != channelfile.Business {
		return nil, nil
	}
	known, err := ours.Look(ctx, []string{f.Key})
	if err != nil || known[f.Key].Undo == "" {
		return nil, err
	}
	key := known[f.Key].Undo
	if known, err = ours.Look(ctx, []string{key}); err != nil || known[key].State != channelfile.Paid {
		return nil, err
	}
	return &pooled{Row: known[key].Row, id: idOf(undone, f.ID), side: "ours", left: undone}, nil
}

// undone are the payments that were long in the days after before, up to at, and were reversed or are about to be, and the refunds that
// were made for such ones in the run's time. What was long and stays so explains nothing.
func (b *Book) undone(ctx context.Context, at of, before string, r *Run) (out []straddler, err error) {
	business := string(channelfile.Business)
	long, err := b.findings(ctx, `channel = ? AND kind = ? AND class = ? AND day > ? AND day <= ?
		AND (status = 'due' OR id IN (SELECT finding FROM recon_reversal WHERE state = 'done' AND outcome NOT LIKE ?))`,
		at.channel, business, string(Long), before, at.day, notReversed+"%")
	if err != nil {
		return nil, err
	}
	for i := range long {
		if o := long[i].Ours; o != nil {
			out = append(out, straddler{o.Key, o.Currency, o.Amount, 1})
		}
	}
	pooled, err := sqlrows.Collect(ctx, b.DB, b.Dialect.Q("SELECT pool_key, currency, -amount, 1 FROM recon_pool WHERE channel = ? AND kind = ? AND left_day = ? AND at_ms >= ? AND at_ms < ?"), []any{at.channel, business, undone, r.FromMS, r.ToMS},
		func(rows *sql.Rows, x *straddler) error { return rows.Scan(&x.key, &x.currency, &x.amount, &x.times) })
	return append(out, pooled...), err
}
