package merchant

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// State is a consistent look at all merchants.
type State struct {
	Accounts []Account `json:"accounts"` // by id
	Pending  int64     `json:"pending"`
	Posted   int64     `json:"posted"`
	Refunded int64     `json:"refunded"`
	Returns  int64     `json:"returns"`
	// What follows recounts from the bookings.
	OpenBookings   int64 `json:"open_bookings"`
	OpenAmount     int64 `json:"open_amount"`
	PostedAmount   int64 `json:"posted_amount"`
	ReturnsAmount  int64 `json:"returns_amount"`
	RefundedAmount int64 `json:"refunded_amount"`
}

// Faults returns what is wrong with the sums; nil if nothing is.
func (s State) Faults() []string {
	var faults []string
	for _, c := range []struct {
		name            string
		account, counts int64
	}{
		{"pending", s.Pending, s.OpenAmount}, {"posted", s.Posted, s.PostedAmount},
		{"held for refunds", s.Returns, s.ReturnsAmount}, {"refunded", s.Refunded, s.RefundedAmount},
	} {
		if c.account != c.counts {
			faults = append(faults, fmt.Sprintf("merchant: %s %d, but the bookings have %d", c.name, c.account, c.counts))
		}
	}
	return faults
}

// Read returns the state in one read transaction.
func (m *Merchants) Read(ctx context.Context, db *sql.DB) (State, error) {
	var s State
	tx, err := m.d.BeginRead(ctx, db)
	if err != nil {
		return s, err
	}
	defer func() { _ = tx.Rollback() }()
	err = sqlrows.Each(ctx, tx, `SELECT id, currency, pending, posted, refunded, held_back FROM merchant_account ORDER BY id`, nil, func(rows *sql.Rows) error {
		var a Account
		if err := rows.Scan(&a.ID, &a.Currency, &a.Pending, &a.Posted, &a.Refunded, &a.Returns); err != nil {
			return err
		}
		s.Accounts = append(s.Accounts, a)
		s.Pending += a.Pending
		s.Posted += a.Posted
		s.Refunded += a.Refunded
		s.Returns += a.Returns
		return nil
	})
	if err != nil {
		return s, err
	}
	sum := func(kind, state string) string {
		return "coalesce(sum(CASE WHEN kind = '" + kind + "' AND state = '" + state + "' THEN amount END), 0)"
	}
	err = tx.QueryRowContext(ctx, "SELECT count(CASE WHEN state = 'pending' THEN 1 END), "+sum("payment", "pending")+", "+sum("payment", "posted")+", "+
		sum("refund", "pending")+", "+sum("refund", "posted")+" FROM merchant_booking").
		Scan(&s.OpenBookings, &s.OpenAmount, &s.PostedAmount, &s.ReturnsAmount, &s.RefundedAmount)
	return s, err
}

// Day is what was settled for a merchant on one day (UTC).
type Day struct {
	Day      int   `json:"day"` // yyyymmdd
	Payments int64 `json:"payments"`
	Amount   int64 `json:"amount"`
	Refunds  int64 `json:"refunds"`
	Refunded int64 `json:"refunded"`
}

// Days is the daily summary of a merchant, newest first, at most limit days.
func (m *Merchants) Days(ctx context.Context, db *sql.DB, merchant string, limit int) ([]Day, error) {
	return sqlrows.Collect(ctx, db, m.d.Q(`SELECT settled_day, count(CASE WHEN kind = 'payment' THEN 1 END), coalesce(sum(CASE WHEN kind = 'payment' THEN amount END), 0),
		count(CASE WHEN kind = 'refund' THEN 1 END), coalesce(sum(CASE WHEN kind = 'refund' THEN amount END), 0)
		FROM merchant_booking WHERE merchant = ? AND state = 'posted' GROUP BY settled_day ORDER BY settled_day DESC LIMIT ?`), []any{merchant, limit}, func(rows *sql.Rows, d *Day) error {
		return rows.Scan(&d.Day, &d.Payments, &d.Amount, &d.Refunds, &d.Refunded)
	})
}

// SettledSum is what was settled for a merchant in some days (UTC), refunds taken off.
type SettledSum struct {
	Merchant, Currency string
	Net                int64 // minor units
	Count              int64 // payments and refunds
}

// SettledIn gives the sums of all merchants in the days [from, to) (yyyymmdd, UTC), one after the other.
func (m *Merchants) SettledIn(ctx context.Context, db *sql.DB, from, to int, each func(SettledSum) error) error {
	return sqlrows.Each(ctx, db, m.d.Q(`SELECT b.merchant, a.currency, CAST(sum(CASE WHEN b.kind = 'payment' THEN b.amount ELSE -b.amount END) AS decimal(30)), count(*)
		FROM merchant_booking b JOIN merchant_account a ON a.id = b.merchant WHERE b.state = 'posted' AND b.settled_day >= ? AND b.settled_day < ? GROUP BY b.merchant, a.currency`), []any{from, to}, func(rows *sql.Rows) error {
		var s SettledSum
		if err := rows.Scan(&s.Merchant, &s.Currency, &s.Net, &s.Count); err != nil {
			return err
		}
		return each(s)
	})
}

// PostedBy gives those of some transactions whose booking under a branch was settled before a day (yyyymmdd, UTC).
func (m *Merchants) PostedBy(ctx context.Context, db *sql.DB, branch string, gids []string, day int) ([]string, error) {
	if len(gids) == 0 {
		return nil, nil
	}
	args := []any{branch, day}
	for _, gid := range gids {
		args = append(args, gid)
	}
	return m.gids(ctx, db, "SELECT gid FROM merchant_booking WHERE branch_id = ? AND state = 'posted' AND settled_day < ? AND gid IN (?"+strings.Repeat(", ?", len(gids)-1)+")", args...)
}

// NotPostedBy gives the transactions with gids in [first, end) whose booking under a branch was settled on a day (yyyymmdd, UTC) or later,
// or is not settled yet. It looks at all bookings, as SettledIn does.
func (m *Merchants) NotPostedBy(ctx context.Context, db *sql.DB, branch, first, end string, day int) ([]string, error) {
	return m.gids(ctx, db, "SELECT gid FROM merchant_booking WHERE branch_id = ? AND (state = 'posted' AND settled_day >= ? OR state = 'pending') AND gid >= ? AND gid < ?", branch, day, first, end)
}

func (m *Merchants) gids(ctx context.Context, db *sql.DB, stmt string, args ...any) (out []string, err error) {
	out, err = sqlrows.Column[string](ctx, db, m.d.Q(stmt), args...)
	if err != nil {
		return nil, fmt.Errorf("read bookings about a day: %w", err)
	}
	return out, nil
}
