package dayend

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Total is the money that each side moved in one currency on the day, in minor units.
type Total struct {
	Currency string `json:"currency"`
	Ours     Flow   `json:"ours"`
	Theirs   Flow   `json:"theirs"`
	// Explained divides Theirs.Net() - Ours.Net() by cause: a Class, CarriedForward or OtherDay.
	Explained map[string]int64 `json:"explained"`
}

// The causes of a difference that need no case.
const (
	// CarriedForward records wait for the next statement.
	CarriedForward = "carried-forward"
	// OtherDay records match one that the other side has on another day.
	OtherDay = "other-day"
)

// Flow sums one side's paid records.
type Flow struct {
	Count int64 `json:"count"`
	In    int64 `json:"in"`
	Out   int64 `json:"out"`
}

// Net is the money received less the money paid out.
func (f Flow) Net() int64 { return f.In - f.Out }

// Signed returns the amount, negative for money paid out.
func (r *Row) Signed() int64 {
	if r.Outgoing {
		return -r.Amount
	}
	return r.Amount
}

// OutgoingKey reports whether a key is that of a refund or debit. Rows stored without Outgoing show their direction only so.
func OutgoingKey(kind channelfile.Kind, key string) bool {
	return kind == channelfile.Business && isRefund(key) || kind == channelfile.Bill && strings.HasSuffix(key, keySeparator+"debit")
}

// undoes reports whether a failed line moves an earlier payment's or refund's money back. A failed attempt moves none.
func (r *record) undoes() bool { return r.state == channelfile.Failed && r.amount < 0 }

// maxFlow keeps every sum and difference of flows within int64.
const maxFlow = 1 << 61

// totals accumulates the day's totals. add gives each record its share of the difference, and explain moves that share
// to one cause. The causes therefore add up to the difference, unless a record was never judged.
type totals struct {
	byCurrency map[[3]byte]*Total
	overflow   bool
}

func (t *totals) add(r *record, theirs bool) {
	if r.state != channelfile.Paid && !r.undoes() {
		return
	}
	total := t.byCurrency[r.currency]
	if total == nil {
		if t.byCurrency == nil {
			t.byCurrency = map[[3]byte]*Total{}
		}
		total = &Total{Currency: string(r.currency[:]), Explained: map[string]int64{}}
		t.byCurrency[r.currency] = total
	}
	amount := r.amount
	if r.outgoing {
		amount = -amount
	}
	flow := &total.Theirs
	r.share = amount
	if !theirs {
		flow = &total.Ours
		r.share = -amount
	}
	flow.Count++
	flow.In += max(amount, 0)
	flow.Out += max(-amount, 0)
	t.overflow = t.overflow || max(flow.In, flow.Out, amount, -amount) >= maxFlow
}

// explain attributes records to a cause. It skips those that are nil, from another day or already explained.
func (t *totals) explain(cause string, records ...*record) {
	for _, r := range records {
		if r != nil && r.share != 0 {
			t.byCurrency[r.currency].Explained[cause] += r.share
			r.share = 0
		}
	}
}

// list returns the totals by currency, or nil if they overflowed.
func (t *totals) list() (list []Total) {
	if t.overflow {
		return nil
	}
	for _, total := range t.byCurrency {
		for cause, amount := range total.Explained {
			if amount == 0 {
				delete(total.Explained, cause)
			}
		}
		list = append(list, *total)
	}
	slices.SortFunc(list, func(x, y Total) int { return cmp.Compare(x.Currency, y.Currency) })
	return list
}

func (b *Book) putTotals(ctx context.Context, tx *sql.Tx, r *Run) error {
	for _, total := range r.Totals {
		body, err := json.Marshal(total)
		if err == nil {
			_, err = b.inserted(ctx, tx, "INTO recon_total (channel, kind, day, currency, body) VALUES (?, ?, ?, ?, ?)", r.Channel, string(r.Kind), r.Day, total.Currency, string(body))
		}
		if err != nil {
			return fmt.Errorf("storing the %s totals: %w", total.Currency, err)
		}
	}
	return nil
}

func (b *Book) readTotals(ctx context.Context, r *Run) (err error) {
	bodies, err := sqlrows.Column[[]byte](ctx, b.DB, b.Dialect.Q("SELECT body FROM recon_total WHERE channel = ? AND kind = ? AND day = ? ORDER BY currency"), r.Channel, string(r.Kind), r.Day)
	if err != nil {
		return fmt.Errorf("reading the totals: %w", err)
	}
	for _, body := range bodies {
		var total Total
		if err := json.Unmarshal(body, &total); err != nil {
			return fmt.Errorf("decoding the totals: %w", err)
		}
		r.Totals = append(r.Totals, total)
	}
	return nil
}
