package dayend

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// NextDay is the day that is to be compared next: the one with a file after the last, or the first that has a file; "" where there
// is neither.
func (b *Book) NextDay(ctx context.Context, m *channelfile.Mapping) (string, error) {
	var last, first sql.NullString
	if err := b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT (SELECT max(day) FROM recon_run WHERE channel = ? AND kind = ?), (SELECT min(day) FROM recon_file WHERE channel = ? AND kind = ?)"),
		m.Channel, string(m.Kind), m.Channel, string(m.Kind)).Scan(&last, &first); err != nil {
		return "", err
	}
	if last.Valid {
		return b.dayAfter(ctx, m, last.String)
	}
	return first.String, nil
}

// dayAfter is the next day that is compared after one that was. A day that should have no file and has one is a day like any other:
// were it passed over, its orders would be taken for long.
func (b *Book) dayAfter(ctx context.Context, m *channelfile.Mapping, day string) (string, error) {
	next, err := m.DayAfter(day)
	if err != nil {
		return "", err
	}
	var sooner sql.NullString
	err = b.DB.QueryRowContext(ctx, b.Dialect.Q("SELECT min(day) FROM recon_file WHERE channel = ? AND kind = ? AND day > ? AND day < ?"), m.Channel, string(m.Kind), day, next).Scan(&sooner)
	if err == nil && sooner.Valid {
		next = sooner.String
	}
	return next, err
}

// Awaited are the days whose files are to be fetched now: the next one that is to be compared, before it those that should have none, in
// case that one has, and the last that was compared, whose file the channel may have replaced. Empty where nothing was loaded yet.
func (b *Book) Awaited(ctx context.Context, m *channelfile.Mapping) (days []string, err error) {
	next, err := b.NextDay(ctx, m)
	if err != nil || next == "" {
		return nil, err
	}
	d, err := time.Parse("20060102", next)
	if err != nil {
		return nil, err
	}
	for days = []string{next}; !m.HasFile(d.AddDate(0, 0, -1)) && len(days) <= channelfile.DaysWithoutFileMax; days = append(days, d.Format("20060102")) {
		d = d.AddDate(0, 0, -1)
	}
	last, err := b.LastRun(ctx, m.Channel, m.Kind)
	if err == nil && last != nil && !slices.Contains(days, last.Day) {
		days = append(days, last.Day)
	}
	return days, err
}

// passed refuses the file of a day that was taken for one without a file, and one part more of a day that was compared: that, or the next one,
// was compared without it.
func (b *Book) passed(ctx context.Context, f *File) error {
	var before, same, after int
	err := b.DB.QueryRowContext(ctx, b.Dialect.Q(`SELECT coalesce(sum(CASE WHEN day < ? THEN 1 ELSE 0 END), 0), coalesce(sum(CASE WHEN day = ? THEN 1 ELSE 0 END), 0), coalesce(sum(CASE WHEN day > ? THEN 1 ELSE 0 END), 0)
		FROM recon_run WHERE channel = ? AND kind = ?`), f.Day, f.Day, f.Day, f.Channel, string(f.Kind)).Scan(&before, &same, &after)
	if err == nil && same > 0 {
		err = &Conflict{"name", fmt.Sprintf("%s: %s was compared without it, so its payments may have been refunded; load it with lockstep recon amend", f.Name, f.Day)}
	}
	if err != nil || before == 0 || after == 0 {
		return err
	}
	return &Conflict{"no_file", fmt.Sprintf("%s: the mapping says that %s has no file, and the next day was compared without it; check that day's long cases for wrong refunds", f.Name, f.Day)}
}
