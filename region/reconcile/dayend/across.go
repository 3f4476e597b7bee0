package dayend

import (
	"context"
	"database/sql"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file explains in the sums what they have on another day than the payments: sums go by the time at which money was posted, and
// what the business reconciliation says by the time at which the payments learnt of it.

// Crossing is a payment or refund that was posted before a cut and decided after it, or the other way. Amount is not negative.
type Crossing struct {
	Key, Currency string
	Amount        int64
	Posted        bool // before the cut; it was decided after it
}

// across are the orders that a day's sums have and its payments do not, and those that its payments have and its sums do not, which
// count less than nothing. What crosses the day's end goes into res, for the next day: to find it then takes a look at all that was paid
// since. Where the day's orders were not compared, nothing goes by the payments' time.
func (b *Book) across(ctx context.Context, at of, before string, r *Run, ours Ours, res *Result) (out []straddler, err error) {
	by, ok := ours.(ByPosting)
	if !ok {
		return nil, nil
	}
	business, err := b.run(ctx, of{at.channel, channelfile.Business, at.day})
	if err != nil || business == nil {
		return nil, err
	}
	end, err := by.Across(ctx, r.ToMS, business.ToMS)
	if err != nil {
		return nil, err
	}
	begin, err := b.crossed(ctx, of{at.channel, at.kind, before})
	if err == nil && len(begin) == 0 { // nothing did, or nobody has looked
		begin, err = b.crossing(ctx, at, before, r.FromMS, business.FromMS, by)
	}
	for _, x := range end {
		out = append(out, x.straddler(1))
		res.crossed = append(res.crossed, x.pooled(at))
	}
	for _, x := range begin {
		out = append(out, x.straddler(-1))
	}
	return out, err
}

// crossing finds what crosses a day's beginning. The orders' days may end at another time than the sums', and the first begins at decided.
func (b *Book) crossing(ctx context.Context, at of, before string, posted, decided int64, by ByPosting) ([]Crossing, error) {
	prev, err := b.run(ctx, of{at.channel, channelfile.Business, before})
	if err != nil {
		return nil, err
	}
	if prev != nil {
		decided = prev.ToMS
	}
	return by.Across(ctx, posted, decided)
}

// crossed reads what crossed a day's end when its sums were compared.
func (b *Book) crossed(ctx context.Context, at of) (out []Crossing, err error) {
	return sqlrows.Collect(ctx, b.DB, b.Dialect.Q("SELECT pool_key, currency, amount, side FROM recon_pool WHERE channel = ? AND kind = ? AND left_day = ?"), []any{at.channel, string(at.kind), at.day}, func(rows *sql.Rows, x *Crossing) error {
		var side string
		if err := rows.Scan(&x.Key, &x.Currency, &x.Amount, &side); err != nil {
			return err
		}
		x.Posted = side == "ours"
		return nil
	})
}

// pooled is how what crosses a day's end stands in the pool of the sums, where nothing waits: it left on its own day.
func (x *Crossing) pooled(at of) pooled {
	side := "theirs"
	if x.Posted {
		side = "ours"
	}
	return pooled{Row: Row{Key: x.Key, Currency: x.Currency, Amount: x.Amount, State: channelfile.Paid}, id: idOf("across", at.channel, at.day, x.Key), side: side, left: at.day}
}

// straddler is what an order that crosses a cut adds to the sums of a day, times 1 at its end and -1 at its beginning.
func (x *Crossing) straddler(times int64) straddler {
	if !x.Posted {
		times = -times
	}
	return straddler{x.Key, x.Currency, signed(x.Key, x.Amount), times}
}

// unanswered are the lost answers of the days after before, up to at, that are still asked for: the channel has them and our payments do
// not. Once one is recovered its line is in the suspense pool, which says the same.
func (b *Book) unanswered(ctx context.Context, at of, before string) (out []straddler, err error) {
	lost, err := b.findings(ctx, "channel = ? AND kind = ? AND class = ? AND status = 'due' AND day > ? AND day <= ?",
		at.channel, string(channelfile.Business), string(LostAnswer), before, at.day)
	for i := range lost {
		if t := lost[i].Theirs; t != nil {
			out = append(out, straddler{t.Key, t.Currency, signed(t.Key, t.Amount), -1})
		}
	}
	return out, err
}

// signed is an order's part in a sum: a refund takes from it.
func signed(key string, amount int64) int64 {
	if isRefund(key) {
		return -amount
	}
	return amount
}
