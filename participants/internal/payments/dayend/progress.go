package dayend

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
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
