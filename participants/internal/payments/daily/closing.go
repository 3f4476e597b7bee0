package daily

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file stores each ended day's zone and totals.
//
// The totals only save reading, and no payout depends on them. Each day's come from all postings, so an error does not accumulate.

const (
	// largeFrom is the number of booked entries, or of buyers, from which reports use the stored totals.
	largeFrom = 5000
	// baseWithin is how many days before a report's the totals may be from which it starts.
	baseWithin = 7
	// closingDelay lets a day's last payments reach their books.
	closingDelay = 5 * time.Minute
	// maxClosingBytes keeps a closing within one transaction. The reports of a day with more read all postings.
	maxClosingBytes = 36 << 10
)

// closing is the stored document of a day. Its Zone is empty if it does not exist.
type closing struct {
	Zone     string  `json:"zone"`
	FromMS   int64   `json:"from_ms"`
	BeforeMS int64   `json:"before_ms"`
	Totals   *totals `json:"totals,omitempty"`
	// HasFault means that the last reading of all postings has found a fault. No earlier totals are then used, so every report shows it.
	HasFault bool `json:"has_fault,omitempty"`
}

// totals are a report, and what the next day's starts from.
type totals struct {
	Report
	Balances   []accounting.Leg `json:"balances"`
	Unremitted []Receivable     `json:"unremitted"`
	BuyerCount int              `json:"buyer_count"`
}

// businessDay is a report's day. base is the latest earlier closing that has totals.
type businessDay struct {
	span
	name      string
	date      time.Time
	zone      *time.Location
	own, base closing
}

// closings reads and writes those documents.
type closings struct{ *Reporter }

func (s *Reporter) closings() closings { return closings{s} }

func closingAccount(date time.Time) string {
	return store.SharedAccount(store.KindClosing, date.Format(time.DateOnly))
}

// find reads this region's database. A day begins where the one before it has ended, so a change of the zone leaves no posting out.
func (s closings) find(ctx context.Context, c *settings.Settings, date time.Time) (*businessDay, error) {
	near, err := s.around(ctx, date)
	if err != nil {
		return nil, fmt.Errorf("read the totals of the days around %s: %w", date.Format(time.DateOnly), err)
	}
	midnight := time.Date(date.Year(), date.Month(), date.Day(), 0, 0, 0, 0, c.Location())
	day := &businessDay{name: date.Format(time.DateOnly), date: date, zone: c.Location(), own: near[0]}
	day.fromMS = cmp.Or(near[-1].BeforeMS, max(midnight.UnixMilli(), near[-2].BeforeMS))
	day.beforeMS = max(day.fromMS, cmp.Or(near[1].FromMS, midnight.AddDate(0, 0, 1).UnixMilli()))
	for back := 0; back < baseWithin && !near[-back].HasFault && day.base.Totals == nil; back++ {
		day.base = near[-back-1]
	}
	if day.own.Zone != "" {
		day.span = span{day.own.FromMS, day.own.BeforeMS}
		day.zone, err = time.LoadLocation(day.own.Zone)
	}
	return day, err
}

// around returns the closings by their distance in days.
func (s closings) around(ctx context.Context, date time.Time) (map[int]closing, error) {
	accounts, near := map[int]string{}, map[int]closing{}
	for n := -baseWithin; n <= 1; n++ {
		accounts[n] = closingAccount(date.AddDate(0, 0, n))
	}
	found, err := s.Store.LocalAll(ctx, slices.Collect(maps.Values(accounts)))
	for n, account := range accounts {
		stored, decodeErr := store.Decode[closing](found[account].State)
		near[n], err = stored, cmp.Or(err, found[account].Err, decodeErr)
	}
	return near, err
}

// update stores a day's zone unless it has one, and applies edit.
func (s closings) update(ctx context.Context, day *businessDay, edit func(*closing)) error {
	_, err := store.Update(ctx, s.Store, closingAccount(day.date), func(stored *closing) error {
		if stored.Zone == "" {
			*stored = closing{Zone: day.zone.String(), FromMS: day.fromMS, BeforeMS: day.beforeMS}
		}
		if isSameDay := day.span == (span{stored.FromMS, stored.BeforeMS}); isSameDay {
			edit(stored)
		}
		return nil
	})
	return err
}

// isFinal reports whether a reading's totals may be stored.
func (r *reading) isFinal(now time.Time) bool {
	isCleared := r.Checked || !r.day.own.HasFault
	return r.Balanced && isCleared && !r.mayLackEntries && r.day.beforeMS <= now.Add(-closingDelay).UnixMilli()
}

// record stores what a reading of all postings has found.
func (s closings) record(ctx context.Context, c *settings.Settings, r *reading) error {
	if r.isFinal(s.Store.Now()) {
		return s.save(ctx, c, r)
	}
	if r.Balanced {
		return nil
	}
	mark := func(stored *closing) { stored.Totals, stored.HasFault = nil, true }
	yesterday, err := s.yesterday(ctx, c)
	if err != nil {
		return err
	}
	if r.day.name < yesterday.name {
		err = s.update(ctx, r.day, mark)
	}
	return cmp.Or(err, s.update(ctx, yesterday, mark)) // The current day's report starts from it.
}

// yesterday returns the last day that has been over for closingDelay.
func (s closings) yesterday(ctx context.Context, c *settings.Settings) (*businessDay, error) {
	today, err := time.Parse(time.DateOnly, c.Day(s.Store.Now().Add(-closingDelay)))
	if err != nil {
		return nil, err
	}
	return s.find(ctx, c, today.AddDate(0, 0, -1))
}

// save also reads the days before again while their stored totals lack an entry, which a failed region may return late.
func (s closings) save(ctx context.Context, c *settings.Settings, r *reading) error {
	for {
		made := &totals{Report: r.Report, Balances: r.untilEnd.Legs(), Unremitted: r.owing.unremitted(), BuyerCount: r.buyers}
		if size := len(store.Encode(string(store.Encode(made)))); size > maxClosingBytes {
			return fmt.Errorf("they take %d bytes, and the limit is %d", size, maxClosingBytes)
		}
		if err := s.update(ctx, r.day, func(stored *closing) { stored.Totals, stored.HasFault = made, false }); err != nil {
			return err
		}
		earlier, err := s.find(ctx, c, r.day.date.AddDate(0, 0, -1))
		if err != nil || earlier.own.Totals == nil || r.opensWith(earlier.own.Totals.Currencies) {
			return err
		}
		if r, err = s.readTwice(ctx, earlier, nil); err != nil || !r.isFinal(s.Store.Now()) {
			return err
		}
	}
}

func (r *reading) opensWith(earlier []*Sheet) bool {
	closed := map[string]Amounts{}
	for _, sheet := range earlier {
		closed[sheet.Currency] = sheet.Closing
	}
	return !slices.ContainsFunc(r.Currencies, func(sheet *Sheet) bool { return sheet.Opening != closed[sheet.Currency] })
}

// KeepZone stores the zone of a day that has ended.
func (s *Reporter) KeepZone(ctx context.Context, c *settings.Settings, date time.Time) error {
	day, err := s.closings().find(ctx, c, date)
	if err != nil || day.own.Zone != "" {
		return err
	}
	return s.closings().update(ctx, day, func(*closing) {})
}

// CloseYesterday stores the totals of the last day in the home of the settings, until they are checked.
// It returns the pause before the next check.
func (s *Reporter) CloseYesterday(ctx context.Context, started time.Time) (time.Duration, error) {
	const tick, afterReading = time.Minute, time.Hour
	if _, isHome, err := s.Store.Local(ctx, store.SettingsAccount); err != nil || !isHome {
		return tick, err
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return tick, err
	}
	day, err := s.closings().yesterday(ctx, c)
	if err != nil || day.name < c.Day(started) {
		return tick, err
	}
	if day.own.Totals != nil && day.own.Totals.Checked {
		return tick, nil
	}
	if err := s.CheckStores(ctx); err != nil {
		return tick, err
	}
	r, err := s.readTwice(ctx, day, nil)
	if err != nil {
		return afterReading, err
	}
	return afterReading, s.closings().record(ctx, c, r)
}

func (s *Reporter) hasMany(n int) bool { return n >= cmp.Or(s.LargeFrom, largeFrom) }

func (s *Reporter) isLarge(ctx context.Context, day *businessDay) (bool, error) {
	if known := cmp.Or(day.own.Totals, day.base.Totals); known != nil && s.hasMany(known.BuyerCount) {
		return true, nil
	}
	var entries int64
	err := s.Store.Scan(ctx, "kind = ?", []any{store.KindBook}, func(_ string, a store.Account) error {
		entries += books.EntriesIn(a)
		return nil
	})
	return s.hasMany(int(entries)), err
}
