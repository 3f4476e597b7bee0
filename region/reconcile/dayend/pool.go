package dayend

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// poolMax is how many rows may wait, beyond as many as may differ. They are no differences: it bounds the memory that they take.
const poolMax = 1_000_000

// These limits bound a comparison's memory whatever the statement holds.
const (
	groupMax     = 100_000 // lines with one reference
	rowBytes     = 200     // of a waiting row, without its key
	heldBytesMax = poolMax * (rowBytes + 40)
)

func poolFull(differences int) error {
	return fmt.Errorf("more than %d rows have their other side on no day or on another, which is more than the suspense pool takes; nothing was reversed and nothing written: "+
		"see whether the file and the mapping's day cut are right", poolMax+differences)
}

// pool reads what waits in the suspense pool, by side, in the order of keys.
func (b *Book) pool(ctx context.Context, at of, most int) (map[string][]*pooled, error) {
	rows, err := b.DB.QueryContext(ctx, b.Dialect.Q(`SELECT id, pool_key, side, ahead, amount, currency, state, at_ms, line_no, line_offset, part, day, file_day FROM recon_pool
		WHERE channel = ? AND kind = ? AND left_day = '' LIMIT ?`), at.channel, string(at.kind), poolMax+most+1)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	out := map[string][]*pooled{}
	all := 0
	for ; rows.Next(); all++ {
		p, day := &pooled{}, ""
		if err := rows.Scan(&p.id, &p.Key, &p.side, &p.ahead, &p.Amount, &p.Currency, &p.State, &p.AtMS, &p.Line, &p.Offset, &p.Part, &day, &p.Day); err != nil {
			return nil, err
		}
		if p.Line > 0 && p.Day == "" {
			p.Day = day
		}
		out[p.side] = append(out[p.side], p)
	}
	if all > poolMax+most { // never a part of it: what is matched ahead would look long
		return nil, poolFull(most)
	}
	for _, side := range out {
		slices.SortFunc(side, func(x, y *pooled) int { return strings.Compare(x.Key, y.Key) })
	}
	return out, rows.Err()
}

// straddled is by how much the sums of a day, and of those without a file before it, must differ, by their keys, because of orders whose two sides fall on different days:
// what went into the suspense pool of the business reconciliation in that time, less what left it; because of payments that were reversed, or whose answer is lost; and because
// of those that were posted on one side of a cut and decided on the other. What no merchant can be said of explains nothing in sums by merchant.
func (b *Book) straddled(ctx context.Context, at of, before string, r *Run, ours Ours, res *Result) (map[string]sum, error) {
	by, _ := ours.(ByMerchant)
	// what is open there is in no sum
	all, err := sqlrows.Collect(ctx, b.DB, b.Dialect.Q(`SELECT pool_key, currency,
			amount * (CASE WHEN pool_key LIKE '%/%' THEN -1 ELSE 1 END),
			(CASE WHEN side = 'ours' THEN 1 ELSE -1 END) * ((CASE WHEN day > ? AND day <= ? THEN 1 ELSE 0 END) - (CASE WHEN left_day > ? AND left_day <= ? THEN 1 ELSE 0 END))
		FROM recon_pool WHERE channel = ? AND kind = ? AND NOT (side = 'theirs' AND state = ?) AND (day > ? AND day <= ? OR left_day > ? AND left_day <= ?)`),
		[]any{before, at.day, before, at.day, at.channel, string(channelfile.Business), int(channelfile.Open), before, at.day, before, at.day}, func(rows *sql.Rows, x *straddler) error {
			return rows.Scan(&x.key, &x.currency, &x.amount, &x.times)
		})
	if err != nil {
		return nil, err
	}
	undone, err := b.undone(ctx, at, before, r)
	if err != nil {
		return nil, err
	}
	lost, err := b.unanswered(ctx, at, before)
	if err != nil {
		return nil, err
	}
	across, err := b.across(ctx, at, before, r, ours, res)
	if err != nil {
		return nil, err
	}
	out := map[string]sum{}
	for _, x := range slices.Concat(all, undone, lost, across) {
		merchant := ""
		if by != nil {
			if merchant, err = by.MerchantOf(ctx, x.key); err != nil {
				return nil, err
			}
		}
		key := SumKey(x.currency, merchant)
		out[key] = sum{out[key].amount + x.times*x.amount, out[key].count + x.times}
	}
	return out, nil
}

// reversedKeys are the keys that were reversed of a channel's kind.
func (b *Book) reversedKeys(ctx context.Context, at of) (map[string]bool, error) {
	list, err := b.findings(ctx, "channel = ? AND kind = ? AND id IN (SELECT finding FROM recon_reversal WHERE state = 'done' AND outcome NOT LIKE ?)",
		at.channel, string(at.kind), notReversed+"%")
	out := map[string]bool{}
	for i := range list {
		out[list[i].Key] = true
	}
	return out, err
}

// suspend puts a row into the suspense pool.
func (b *Book) suspend(ctx context.Context, tx *sql.Tx, at of, p *pooled) error {
	ahead := 0
	if p.ahead {
		ahead = 1
	}
	_, err := b.inserted(ctx, tx, `INTO recon_pool (channel, kind, id, pool_key, side, ahead, amount, currency, state, at_ms, line_no, line_offset, part, day, left_day, file_day)
		VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`, at.channel, string(at.kind), p.id, p.Key, p.side, ahead, p.Amount, p.Currency, int(p.State), p.AtMS, p.Line, p.Offset, p.Part, at.day, p.left, p.Day)
	return err
}
