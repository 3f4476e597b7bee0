package ordercheck

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// orders is a read-only dayend.Ours. It keeps its copy of the orders in a temporary database, so memory does not grow with them.
type orders struct {
	db *sql.DB
	// byMerchant means that both sides name a merchant, which is then part of the key.
	byMerchant bool
	// bank is set if the statement lists account entries.
	bank *bank
	// timed means that some order has a time of day, and not only a date.
	timed bool
	// otherCurrency counts the orders that belong to the bank's statement of another currency.
	otherCurrency int64
}

func labelFor(merchant, order, refund string) string {
	if refund != "" {
		order += "/" + refund
	}
	return strings.TrimSpace(merchant + " " + order)
}

func (o *orders) load(ctx context.Context, source Source, currency, dir string) error {
	zone, err := time.LoadLocation(source.Zone)
	if err != nil {
		return fmt.Errorf("--orders-zone: %w", err)
	}
	return sqldb.InTx(ctx, o.db, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "CREATE TABLE own_order (id text PRIMARY KEY, label text, amount bigint, currency text, state int, at_ms bigint) WITHOUT ROWID"); err != nil {
			return err
		}
		first := true
		return source.each(ctx, currency, dir, func(l *channelfile.Line) error {
			if o.bank.oneCurrency() && !strings.EqualFold(l.Currency, currency) {
				o.otherCurrency++
				return nil
			}
			if first {
				first, o.byMerchant = false, o.byMerchant && l.Merchant != ""
			}
			key, label := labelFor("", dayend.EscapeReference(l.Payment), l.Refund), labelFor("", l.Payment, l.Refund)
			if o.byMerchant {
				key, label = labelFor("", payment.PaymentID(l.Merchant, l.Payment), l.Refund), labelFor(l.Merchant, l.Payment, l.Refund)
			}
			if o.bank != nil {
				if key, err = o.bank.key(ctx, tx, l); err != nil {
					return err
				}
			}
			o.timed = o.timed || l.TimeMS != 0 && time.UnixMilli(l.TimeMS).In(zone).Format(time.TimeOnly) != "00:00:00"
			// An order may have several attempts. The paid one counts.
			result, err := tx.ExecContext(ctx, `INSERT INTO own_order VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (id) DO UPDATE
				SET amount = excluded.amount, currency = excluded.currency, state = excluded.state, at_ms = excluded.at_ms WHERE own_order.state <> ?`,
				key, label, l.Amount, l.Currency, int(l.State), l.TimeMS, int(channelfile.Paid))
			if err != nil {
				return err
			}
			n, err := result.RowsAffected()
			if err == nil && n == 0 && l.State == channelfile.Paid {
				err = fmt.Errorf("line %d: order %q is listed as paid twice", l.Number, label)
			}
			return err
		})
	})
}

func (o *orders) labelOf(ctx context.Context, key string) (label string, err error) {
	err = o.db.QueryRowContext(ctx, "SELECT coalesce(max(label), '') FROM own_order WHERE id = ?", key).Scan(&label)
	return label, err
}

func (o *orders) query(ctx context.Context, each func(*dayend.Row) error, where string, args ...any) (err error) {
	return sqlrows.Each(ctx, o.db, "SELECT id, amount, currency, state, at_ms FROM own_order WHERE "+where, args, func(rows *sql.Rows) error {
		var r dayend.Row
		if err := rows.Scan(&r.Key, &r.Amount, &r.Currency, &r.State, &r.AtMS); err != nil {
			return err
		}
		return each(&r)
	})
}

func (o *orders) Each(ctx context.Context, from, to int64, each func(*dayend.Row) error) error {
	return o.query(ctx, each, "state = ? AND amount <> 0 AND at_ms >= ? AND at_ms < ?", int(channelfile.Paid), from, to)
}

func (o *orders) Look(ctx context.Context, keys []string) (map[string]dayend.Known, error) {
	known := map[string]dayend.Known{}
	for _, key := range keys {
		if err := o.query(ctx, func(r *dayend.Row) error { known[key] = dayend.Known{Row: *r}; return nil }, "id = ?", key); err != nil {
			return nil, err
		}
	}
	return known, nil
}

var errReportOnly = errors.New("a report-only comparison cannot change orders")

func (*orders) Ask(context.Context, string) (dayend.Known, error) {
	return dayend.Known{}, errReportOnly
}

func (*orders) Reverse(context.Context, string, string) (string, bool, error) {
	return "", false, errReportOnly
}

func (*orders) Book(context.Context, *dayend.Finding, dayend.Missing) (string, bool, error) {
	return "", false, errReportOnly
}
