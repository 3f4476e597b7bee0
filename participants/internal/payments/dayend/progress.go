package dayend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// countedCases limits the work of Progress.
const countedCases = 4000

// Progress is the state of day end in this region's database.
type Progress struct {
	// DaysOverdue counts the business days that are over and have not ended. With manual_day_end, a day ends when it is compared.
	DaysOverdue int
	OpenCases   int
}

// Progress changes nothing.
func (s *Closer) Progress(ctx context.Context) (p Progress, _ error) {
	started, ok := s.Started()
	if !ok {
		return p, nil
	}
	casesErr := s.Store.Scan(ctx, "due_ms = ? LIMIT ?", []any{store.FlagOpenCase, countedCases}, func(string, store.Account) error {
		p.OpenCases++
		return nil
	})
	stored, _, readErr := s.Store.Local(ctx, calendarAccount)
	c, settingsErr := s.Settings.Current(ctx)
	if err := errors.Join(casesErr, readErr, settingsErr); err != nil {
		return p, err
	}
	day, err := oldestOpenDay(stored, c.Day(started))
	for today := c.Day(s.Store.Now()); err == nil && day.Format(time.DateOnly) < today; day = day.AddDate(0, 0, 1) {
		p.DaysOverdue++
	}
	return p, err
}

// Unreconciled describes why a day's postings may differ from the channels' statements. It reads this region's database.
func (s *Closer) Unreconciled(ctx context.Context, c *settings.Settings, day string) (notes []string, _ error) {
	stored, _, readErr := s.Store.Local(ctx, store.SharedAccount(store.KindDay, day))
	report, decodeErr := store.Decode[dayReport](stored)
	open, err := s.listCases(ctx, "", "", false, -1)
	if err := cmp.Or(readErr, decodeErr, err); err != nil {
		return nil, fmt.Errorf("read the comparison of %s: %w", day, err)
	}
	uncompared := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Channels)), func(name string) bool {
		result, isListed := report.Channels[name]
		return isListed && result.Error == ""
	})
	if len(uncompared) > 0 {
		notes = append(notes, "no statement of this day was compared for "+strings.Join(uncompared, ", "))
	}
	if report.Warning != "" {
		notes = append(notes, "day end has "+report.Warning)
	}
	if open = slices.DeleteFunc(open, func(f recon.Finding) bool { return f.Day > compactDay(day) }); len(open) > 0 {
		notes = append(notes, fmt.Sprintf("open differences with the statements: %d; see GET /day-end/cases for those up to this day", len(open)))
	}
	return notes, nil
}
