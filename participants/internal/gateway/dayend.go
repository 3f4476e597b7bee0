package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file ends each business day: it reconciles every channel, and then settles every merchant. The home of the settings runs it.
// Cases, adjustments and settlements have ids that follow from the day, so a second process or a new home only repeats a step.

const (
	dayEndTick  = 5 * time.Second
	dayEndRetry = 5 * time.Minute
	// dayEndDelay lets the day's last payments reach their books.
	dayEndDelay = 5 * time.Minute
	// statementPatience is how long after the day a statement may be missing before that opens a case.
	statementPatience = 18 * time.Hour
)

// dayReport is the progress of one day.
type dayReport struct {
	Day      string                `json:"day"`
	Channels map[string]reconciled `json:"channels"`
	Settled  bool                  `json:"settled"`
	// Early means that the day had not ended. It is then reconciled again when it has.
	Early bool   `json:"early,omitempty"`
	Error string `json:"error,omitempty"`
	// BooksInDoubt lists the merchants that were left out of the settlement.
	BooksInDoubt []string `json:"books_in_doubt,omitempty"`
}

// calendar has the last day that has ended by itself.
type calendar struct {
	Done string `json:"done"`
}

var calendarAccount = sharedAccount(kindDay, "last")

// endDueDay ends the oldest open day if it is over, and returns the pause before the next check.
func (s *Service) endDueDay(ctx context.Context) (time.Duration, error) {
	j := s.joining.Load()
	stored, home, err := s.store.Local(ctx, calendarAccount)
	if j == nil || !home || err != nil {
		return dayEndTick, err
	}
	c, settingsErr := s.currentSettings(ctx)
	last, err := decode[calendar](stored)
	if err := errors.Join(settingsErr, err); err != nil || c.ManualDayEnd {
		return dayEndTick, err
	}
	day, err := time.Parse(time.DateOnly, cmp.Or(last.Done, c.day(j.At)))
	if last.Done != "" {
		day = day.AddDate(0, 0, 1)
	}
	name := day.Format(time.DateOnly)
	if err != nil || name >= c.day(s.now().Add(-dayEndDelay)) {
		return dayEndTick, err
	}
	before, _, err := load[dayReport](ctx, s, sharedAccount(kindDay, name))
	if err != nil {
		return dayEndTick, err
	}
	if before.Early {
		before.Channels = nil
	}
	if _, err := s.endDay(ctx, c, day, before.Channels); err != nil {
		return dayEndRetry, fmt.Errorf("%s: %w", name, err)
	}
	_, err = update(ctx, s, calendarAccount, func(last *calendar) error {
		last.Done = max(last.Done, name)
		return nil
	})
	return dayEndTick, err
}

// endDay skips the channels that done has reconciled. It stores its report, also after a failure.
func (s *Service) endDay(ctx context.Context, c *settings, day time.Time, done map[string]reconciled) (*dayReport, error) {
	if err := s.checkStores(ctx); err != nil {
		return nil, err
	}
	report := dayReport{Day: day.Format(time.DateOnly), Channels: map[string]reconciled{}}
	report.Early = report.Day == c.day(s.now())
	maps.Copy(report.Channels, done)
	failure := s.reconcileAll(ctx, c, day, &report)
	if failure == nil {
		failure = s.settleDay(ctx, c, &report)
	}
	if failure != nil {
		report.Error = fmt.Sprintf("%.1000s", failure)
	}
	stored, err := update(ctx, s, sharedAccount(kindDay, report.Day), func(old *dayReport) error {
		report.Settled = report.Settled || old.Settled
		*old = report
		return nil
	})
	return stored, errors.Join(failure, err)
}

func (s *Service) reconcileAll(ctx context.Context, c *settings, day time.Time, report *dayReport) (failures error) {
	from, _ := around(day)
	if err := s.store.CatchUp(ctx, kindPayment, from); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(c.Channels)) {
		if earlier, known := report.Channels[name]; known && (earlier.Error == "" || earlier.Waived) {
			continue
		}
		result, err := s.reconcile(ctx, c, name, day, report.Early)
		if err != nil {
			result.Error = fmt.Sprintf("%.500s", err)
			err = s.reportUncompared(ctx, c, name, report, err)
			result.Waived = err == nil
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("channel %s: %w", name, err))
		}
		report.Channels[name] = result
	}
	return failures
}

// reportUncompared opens a case about a failure, and returns the failure unless an operator has closed that case.
func (s *Service) reportUncompared(ctx context.Context, c *settings, name string, report *dayReport, failure error) error {
	if report.Early || errors.Is(failure, channel.ErrStatementNotReady) && report.Day >= c.day(s.now().Add(-statementPatience)) {
		return failure
	}
	stored, err := s.openCase(ctx, dayend.Finding{
		Channel: name, Kind: channelfile.Business, Day: compactDay(report.Day), Class: dayend.Uncompared, Status: dayend.StatusOpen, Key: name,
		Text: fmt.Sprintf("%.500s; no merchant is settled until this works or you close this case", failure),
	})
	if err == nil && stored.Status == dayend.StatusEnded {
		return nil
	}
	return errors.Join(failure, err)
}

func (s *Service) settleDay(ctx context.Context, c *settings, report *dayReport) error {
	if err := s.store.CatchUp(ctx, kindMerchant, 1); err != nil {
		return err
	}
	yesterday := c.day(s.now().AddDate(0, 0, -1))
	result, err := s.settleAll(ctx, settlementRequest{Cycle: report.Day, Early: report.Early, overdue: report.Day < yesterday})
	if err == nil && result.Status == http.StatusServiceUnavailable { // After a conflict, a later cycle includes the day.
		err = errors.New("some merchants could not be settled; POST /settlements names them")
	}
	if all, ok := result.Body.(settlements); ok {
		report.BooksInDoubt = all.InDoubt
	}
	report.Settled = err == nil
	return err
}

// postDayEnd ends a day now. It compares every statement again.
func (s *Service) postDayEnd(r *http.Request) (any, error) {
	in, err := jsonapi.Decode[struct {
		Day   string `json:"day"`
		Early bool   `json:"early"`
	}](r.Body)
	if err != nil {
		return nil, err
	}
	day, err := time.Parse(time.DateOnly, in.Day)
	if err != nil {
		return nil, checkDay("day", in.Day)
	}
	c, err := s.currentSettings(r.Context())
	if err != nil {
		return nil, err
	}
	if today := c.day(s.now()); in.Day > today || in.Day == today && !in.Early {
		return nil, refused("cycle_open", "day", "it is %s in %s, so the day has not ended; early: true ends today so far", today, c.Zone)
	}
	report, err := s.endDay(r.Context(), c, day, nil)
	if err != nil {
		return nil, unavailable("%v", err)
	}
	return report, nil
}

func (s *Service) getDay(r *http.Request) (any, error) {
	day := r.PathValue("day")
	if err := checkDay("day", day); err != nil {
		return nil, err
	}
	report, _, err := load[*dayReport](r.Context(), s, sharedAccount(kindDay, day))
	if err == nil && report == nil {
		err = notFound("the report of day", day)
	}
	return report, err
}
