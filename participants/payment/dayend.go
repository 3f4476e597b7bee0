package payment

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file is what day-end reconciliation reads: what was decided as paid between two instants. It decides nothing.

// Settled is a payment or refund that was paid.
type Settled struct {
	Payment   string
	RefundNo  string // "" of a payment
	Amount    int64  // minor units
	Currency  string
	DecidedMS int64
}

// ReconciliationPrefix begins the number of every reversal that a day-end reconciliation makes.
const ReconciliationPrefix = "recon-"

const settledPage = 20_000 // rows that are read at once

// EachSettled gives every payment of a channel and every refund of one that was decided as paid in [from, to), in no order that
// callers may rely on; those that name no channel have the channel "".
// It reads page by page: no transaction is held open, and memory does not grow. Refunds that a reconciliation's reversal made are left out:
// the channel does not have the payment, and the pair never left the house. A merchant's reversal is a refund like any other.
func EachSettled(ctx context.Context, db *sql.DB, d sqldb.Dialect, channel string, from, to int64, each func(Settled) error) error {
	pages := []struct{ stmt, more string }{
		{"SELECT id, body, decided_ms FROM payment WHERE state = 'paid' AND channel = ? AND decided_ms >= ? AND decided_ms < ? AND (decided_ms > ? OR id > ?) ORDER BY decided_ms, id LIMIT ?", "id"},
		{`SELECT r.payment, p.body, r.decided_ms, r.refund_no, r.amount FROM payment_refund r JOIN payment p ON p.id = r.payment
			WHERE r.state = 'paid' AND p.channel = ? AND r.decided_ms >= ? AND r.decided_ms < ? AND (r.decided_ms > ? OR r.payment > ? OR (r.payment = ? AND r.refund_no > ?))
			AND NOT (r.refund_no LIKE '` + ReconciliationPrefix + `%' AND EXISTS (SELECT 1 FROM payment_reversal v WHERE v.payment = r.payment AND v.reversal_no = r.refund_no))
			ORDER BY r.decided_ms, r.payment, r.refund_no LIMIT ?`, "refund"},
	}
	for _, p := range pages {
		last := Settled{DecidedMS: from - 1}
		for {
			args := []any{channel, max(from, last.DecidedMS), to, last.DecidedMS, last.Payment, settledPage}
			if p.more == "refund" {
				args = []any{channel, max(from, last.DecidedMS), to, last.DecidedMS, last.Payment, last.Payment, last.RefundNo, settledPage}
			}
			n, err := settledPageOf(ctx, db, d.Q(p.stmt), args, p.more == "refund", func(s Settled) error { last = s; return each(s) })
			if err != nil {
				return fmt.Errorf("read what was paid: %w", err)
			}
			if n < settledPage {
				break
			}
		}
	}
	return nil
}

// Through is what was paid through a channel.
type Through struct {
	Channel  string
	Payments int64
	One      string // the id of one of them
}

// ThroughOthers gives what was decided as paid in [from, to) through channels that are none of these, by channel. It looks up each
// channel that payments name, and reads the payments of none of these.
func ThroughOthers(ctx context.Context, db *sql.DB, d sqldb.Dialect, these []string, from, to int64) (out []Through, err error) {
	channels, err := namedChannels(ctx, db, d)
	if err != nil {
		return nil, err
	}
	for _, channel := range channels {
		if slices.Contains(these, channel) {
			continue
		}
		t, one := Through{Channel: channel}, sql.NullString{}
		if err := db.QueryRowContext(ctx, d.Q("SELECT count(*), min(id) FROM payment WHERE state = 'paid' AND channel = ? AND decided_ms >= ? AND decided_ms < ?"), t.Channel, from, to).
			Scan(&t.Payments, &one); err != nil {
			return nil, fmt.Errorf("count what was paid through %s: %w", t.Channel, err)
		}
		if t.One = one.String; t.Payments > 0 {
			out = append(out, t)
		}
	}
	return out, nil
}

// namedChannels are the channels that paid payments name, one look at an index for each.
func namedChannels(ctx context.Context, db *sql.DB, d sqldb.Dialect) (out []string, err error) {
	var next sql.NullString
	for last := ""; ; last = next.String {
		if err := db.QueryRowContext(ctx, d.Q("SELECT min(channel) FROM payment WHERE state = 'paid' AND channel > ?"), last).Scan(&next); err != nil {
			return nil, fmt.Errorf("read the payments' channels: %w", err)
		}
		if !next.Valid {
			return out, nil
		}
		out = append(out, next.String)
	}
}

func settledPageOf(ctx context.Context, db *sql.DB, stmt string, args []any, refunds bool, each func(Settled) error) (n int, err error) {
	rows, err := db.QueryContext(ctx, stmt, args...)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	var s Settled
	var body sql.RawBytes
	var refund int64
	into := []any{&s.Payment, &body, &s.DecidedMS}
	if refunds { // a column costs about as much as the rest of a row
		into = append(into, &s.RefundNo, &refund)
	}
	for ; rows.Next(); n++ {
		if err := rows.Scan(into...); err != nil {
			return n, err
		}
		if s.Amount, s.Currency, err = moneyOf(body); err != nil {
			return n, fmt.Errorf("payment %s: %w", s.Payment, err)
		}
		if refunds {
			s.Amount = refund
		}
		if err := each(s); err != nil {
			return n, err
		}
	}
	return n, rows.Err()
}

var amountKey, currencyKey = []byte(`,"amount":`), []byte(`,"currency":"`)

// moneyOf finds amount and currency in a payment's body. A day has millions of them, and decoding them whole would take half
// of a reconciliation: so it looks for the two keys as Pay writes them, after a quote that no text can hold, and decodes what
// looks otherwise.
func moneyOf(body []byte) (amount int64, currency string, err error) {
	if _, rest, ok := bytes.Cut(body, amountKey); ok {
		n := 0
		for n < len(rest) && n < 18 && rest[n] >= '0' && rest[n] <= '9' {
			amount = amount*10 + int64(rest[n]-'0')
			n++
		}
		if after, ok := bytes.CutPrefix(rest[n:], currencyKey); ok && n > 0 && len(after) > 3 && capitals(after[:3]) && after[3] == '"' {
			return amount, string(after[:3]), nil
		}
	}
	var r Request
	err = json.Unmarshal(body, &r)
	return r.Amount, r.Currency, err
}

func capitals(b []byte) bool {
	for _, c := range b {
		if c < 'A' || c > 'Z' {
			return false
		}
	}
	return true
}

// Known is what the payments have under an id, for a reconciler that misses it in its period.
type Known struct {
	Settled
	State    State
	MadeMS   int64  // when it was asked for
	Channel  string // "" of one that names none
	Reversed string // the number under which it was reversed
	Kept     bool   // nothing went back by that: its refund was refused
}

// MerchantOf is whose a payment is, or a refund named as PAYMENT/REFUND_NO; "" where there is no such payment.
func MerchantOf(ctx context.Context, db *sql.DB, d sqldb.Dialect, id string) (string, error) {
	payment, _, _ := strings.Cut(id, "/")
	var merchant string
	err := db.QueryRowContext(ctx, d.Q("SELECT merchant FROM payment WHERE id = ?"), payment).Scan(&merchant)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("whose is payment %s: %w", payment, err)
	}
	return merchant, nil
}

const lookPage = 500 // ids that are looked up at once

// Look reads payments, and refunds named as PAYMENT/REFUND_NO; what is not there is not in the answer.
func Look(ctx context.Context, db *sql.DB, d sqldb.Dialect, ids []string) (map[string]Known, error) {
	out := map[string]Known{}
	for page := range slices.Chunk(ids, lookPage) {
		wanted := map[string]bool{}
		var payments, refunded []any
		for _, id := range page {
			payment, _, is := strings.Cut(id, "/")
			if wanted[id] = true; is {
				refunded = append(refunded, payment)
			} else {
				payments = append(payments, payment)
			}
		}
		for _, part := range []struct {
			stmt string
			of   []any
		}{
			{`SELECT p.id, '', p.body, 0, p.created_ms, p.decided_ms, p.state, p.channel, coalesce(v.reversal_no, ''), coalesce(x.state, '') FROM payment p LEFT JOIN payment_reversal v ON v.payment = p.id
				LEFT JOIN payment_refund x ON x.payment = v.payment AND x.refund_no = v.reversal_no WHERE p.id IN (?`, payments},
			{`SELECT r.payment, r.refund_no, p.body, r.amount, r.created_ms, r.decided_ms, r.state, p.channel, coalesce(v.reversal_no, ''), '' FROM payment_refund r
				JOIN payment p ON p.id = r.payment LEFT JOIN payment_reversal v ON v.payment = p.id WHERE r.payment IN (?`, refunded},
		} {
			if len(part.of) == 0 {
				continue
			}
			if err := look(ctx, db, d.Q(part.stmt+strings.Repeat(", ?", len(part.of)-1)+")"), part.of, func(id string, k Known) {
				if wanted[id] { // a payment's other refunds are not
					out[id] = k
				}
			}); err != nil {
				return nil, fmt.Errorf("look for %d payments, such as %s: %w", len(part.of), part.of[0], err)
			}
		}
	}
	return out, nil
}

func look(ctx context.Context, db *sql.DB, stmt string, args []any, each func(id string, k Known)) error {
	return sqlrows.Each(ctx, db, stmt, args, func(rows *sql.Rows) (err error) {
		var k Known
		var body sql.RawBytes
		var refund int64
		var back State
		if err := rows.Scan(&k.Payment, &k.RefundNo, &body, &refund, &k.MadeMS, &k.DecidedMS, &k.State, &k.Channel, &k.Reversed, &back); err != nil {
			return err
		}
		k.Kept = back == Refused
		if k.Amount, k.Currency, err = moneyOf(body); err != nil {
			return fmt.Errorf("payment %s: %w", k.Payment, err)
		}
		id := k.Payment
		if k.RefundNo != "" {
			id, k.Amount = id+"/"+k.RefundNo, refund
		}
		each(id, k)
		return nil
	})
}
