// Package dayend ends each business day: it reconciles every channel, and then settles every merchant. The home of the settings runs it.
//
// Cases, adjustments and settlements have ids that follow from the day, so a second process or a new home only repeats a step.
package dayend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Closer is safe for concurrent use.
type Closer struct {
	Store    *store.Store
	Settings *settings.Source
	Channels map[string]channel.Channel
	// Mappings has the layout of each channel's statements.
	Mappings map[string]*channelfile.Mapping
	// Bank describes the bank's statements. It may be nil.
	Bank     *channelfile.Mapping
	Payments Payments
	// Settle settles every merchant. The answer's body is a books.Settlements.
	Settle func(context.Context, books.SettlementRequest) (jsonapi.WithStatus, error)
	// Started returns a time in the first business day. No day ends by itself while ok is false.
	Started func() (_ time.Time, ok bool)
	// CheckStores fails unless this region's databases are current. An outdated one would take a payment for missing.
	CheckStores func(context.Context) error
	// KeepZone is daily.Reporter.KeepZone.
	KeepZone func(context.Context, *settings.Settings, time.Time) error
}

// Payments is the part of gateway.Service that day end uses.
type Payments interface {
	OwnPayment(ctx context.Context, merchant, id string) (*gateway.Payment, error)
	Drive(ctx context.Context, p *gateway.Payment, poll bool) (*gateway.Payment, error)
	Query(ctx context.Context, c *settings.Settings, p *gateway.Payment) (channel.Result, error)
	Adjust(ctx context.Context, f *recon.Finding, action, reason, by string) error
	EditHistory(ctx context.Context, id string, edit func(*gateway.Payment) error) (*gateway.Payment, error)
	WithHistory(ctx context.Context, day time.Time) (map[string]bool, error)
	EachRow(ctx context.Context, channel string, day time.Time, visit func(gateway.OrderRow) error) error
	UsedChannels(ctx context.Context, day time.Time, onDay func(channel string, t time.Time) bool) (map[string]bool, error)
	WriteOrders(ctx context.Context, w io.Writer, channel string, day time.Time) error
}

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
	// Bank is the latest comparison with the bank's recent statements.
	Bank *reconciled `json:"bank,omitempty"`
	// Early means that the day had not ended. It is then reconciled again when it has.
	Early bool   `json:"early,omitempty"`
	Error string `json:"error,omitempty"`
	// BooksInDoubt lists the merchants that were left out of the settlement.
	BooksInDoubt []string `json:"books_in_doubt,omitempty"`
	// Warning is that of the settlement.
	Warning string `json:"warning,omitempty"`
}

// calendar has the last day that has ended by itself.
type calendar struct {
	Done string `json:"done"`
}

var calendarAccount = store.SharedAccount(store.KindDay, "last")

// oldestOpenDay takes the stored calendar and the first business day.
func oldestOpenDay(stored store.Account, first string) (time.Time, error) {
	last, err := store.Decode[calendar](stored)
	if err != nil {
		return time.Time{}, err
	}
	day, err := time.Parse(time.DateOnly, cmp.Or(last.Done, first))
	if last.Done != "" {
		day = day.AddDate(0, 0, 1)
	}
	return day, err
}

// EndDueDay ends the oldest open day if it is over, and returns the pause before the next check.
func (s *Closer) EndDueDay(ctx context.Context) (time.Duration, error) {
	started, ok := s.Started()
	stored, home, err := s.Store.Local(ctx, calendarAccount)
	if !ok || !home || err != nil {
		return dayEndTick, err
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return dayEndTick, err
	}
	day, err := oldestOpenDay(stored, c.Day(started))
	name := day.Format(time.DateOnly)
	if err != nil || name >= c.Day(s.Store.Now().Add(-dayEndDelay)) {
		return dayEndTick, err
	}
	done, _, err := s.comparedSoFar(ctx, c, name)
	if err != nil {
		return dayEndTick, err
	}
	request := &books.SettlementRequest{By: byDayEnd}
	if c.ManualDayEnd {
		request = nil
	}
	report, err := s.endDay(ctx, c, day, done, request)
	// Older releases compared nothing with manual_day_end, and old statements may be gone. The report and the cases keep the failure.
	isGivenUp := c.ManualDayEnd && report != nil && len(report.Channels) > 0 && name < c.Day(s.Store.Now().AddDate(0, 0, -comparedAhead))
	if err != nil && !isGivenUp {
		return dayEndRetry, errors.Join(fmt.Errorf("%s: %w", name, err), s.compareAfter(ctx, c, day))
	}
	_, err = store.Update(ctx, s.Store, calendarAccount, func(last *calendar) error {
		last.Done = max(last.Done, name)
		return nil
	})
	return dayEndTick, err
}

// endDay skips the channels that done has reconciled. Without a request it settles nobody. It stores its report, also after a failure.
func (s *Closer) endDay(ctx context.Context, c *settings.Settings, day time.Time, done map[string]reconciled, request *books.SettlementRequest) (*dayReport, error) {
	if err := s.CheckStores(ctx); err != nil {
		return nil, err
	}
	report := dayReport{Day: day.Format(time.DateOnly), Channels: map[string]reconciled{}}
	report.Early = report.Day >= c.Day(s.Store.Now())
	if !report.Early && s.KeepZone != nil {
		if err := s.KeepZone(ctx, c, day); err != nil {
			return nil, fmt.Errorf("store the day's zone: %w", err)
		}
	}
	maps.Copy(report.Channels, done)
	failure := s.reconcileAll(ctx, c, day, &report)
	if !report.Early {
		report.Bank = s.compareBank(ctx, c, day)
	}
	stored, err := s.storeReport(ctx, report, failure) // The settlement reads it.
	if err != nil || request == nil || failure != nil && request.Waiver == "" {
		return stored, errors.Join(failure, err)
	}
	failure = s.settleDay(ctx, c, &report, *request)
	stored, err = s.storeReport(ctx, report, failure)
	return stored, errors.Join(failure, err)
}

func (s *Closer) storeReport(ctx context.Context, report dayReport, failure error) (*dayReport, error) {
	if failure != nil {
		report.Error = fmt.Sprintf("%.1000s", failure)
	}
	return store.Update(ctx, s.Store, store.SharedAccount(store.KindDay, report.Day), func(old *dayReport) error {
		report.Settled = report.Settled || old.Settled
		report.Warning = cmp.Or(report.Warning, old.Warning)
		report.Channels = maps.Clone(report.Channels)
		for name, earlier := range old.Channels { // A repeat that fails does not undo a comparison.
			if now, isListed := report.Channels[name]; earlier.Error == "" && old.Early == report.Early && (!isListed || now.Error != "") {
				report.Channels[name] = earlier
			}
		}
		*old = report
		return nil
	})
}

func (s *Closer) reconcileAll(ctx context.Context, c *settings.Settings, day time.Time, report *dayReport) (failures error) {
	from, _ := gateway.Around(day)
	if err := s.Store.CatchUp(ctx, store.KindPayment, from); err != nil {
		return err
	}
	used, err := s.usedChannels(ctx, c, day)
	if err != nil {
		return fmt.Errorf("find the channels of the day's payments: %w", err)
	}
	// The payout includes every payment, so a channel that has left the settings is compared too.
	names := slices.AppendSeq(slices.Collect(maps.Keys(c.Channels)), maps.Keys(used))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if earlier, known := report.Channels[name]; known && (earlier.Error == "" || earlier.Waived) {
			continue
		}
		result, err := s.reconcile(ctx, c, name, day, report.Early, used[name])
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

// usedChannels returns the channels that had orders or refunds on the business day, or on that day of their statements.
func (s *Closer) usedChannels(ctx context.Context, c *settings.Settings, day time.Time) (map[string]bool, error) {
	name, cutoffs := day.Format(time.DateOnly), map[string]time.Time{}
	for channelName, mapping := range s.Mappings {
		var err error
		if cutoffs[channelName], err = mapping.CutOf(compactDay(name)); err != nil {
			return nil, fmt.Errorf("channel %s: %w", channelName, err)
		}
	}
	return s.Payments.UsedChannels(ctx, day, func(channelName string, t time.Time) bool {
		end := cutoffs[channelName]
		return c.Day(t) == name || t.Before(end) && !t.Before(end.AddDate(0, 0, -1))
	})
}

// reportUncompared opens a case about a failure, and returns the failure unless an operator has closed that case.
func (s *Closer) reportUncompared(ctx context.Context, c *settings.Settings, name string, report *dayReport, failure error) error {
	if report.Early || errors.Is(failure, channel.ErrStatementNotReady) && report.Day >= c.Day(s.Store.Now().Add(-statementPatience)) {
		return failure
	}
	consequence := "no merchant is settled"
	if c.ManualDayEnd && !c.RequireReconciliation {
		consequence = "its payments are settled with a warning"
	}
	stored, err := s.openCase(ctx, recon.Finding{
		Channel: name, Kind: channelfile.Business, Day: compactDay(report.Day), Class: recon.Uncompared, Status: recon.StatusOpen, Key: name,
		Text: fmt.Sprintf("%.500s; %s until this works or you close this case", failure, consequence),
	})
	if err == nil && stored.Status == recon.StatusEnded {
		return nil
	}
	return errors.Join(failure, err)
}

func (s *Closer) settleDay(ctx context.Context, c *settings.Settings, report *dayReport, request books.SettlementRequest) error {
	if err := s.Store.CatchUp(ctx, store.KindMerchant, 1); err != nil {
		return err
	}
	request.Cycle = report.Day
	request.Early = report.Early
	request.Overdue = report.Day < c.Day(s.Store.Now().AddDate(0, 0, -1))
	gaps, err := s.settleOnce(ctx, report, request)
	if len(gaps) == 0 {
		return err
	}
	// A statement that is cut in another zone leaves part of the business day to its neighbour.
	failure := s.compareGaps(ctx, c, gaps, report)
	if _, err := s.settleOnce(ctx, report, request); err != nil {
		return errors.Join(err, failure)
	}
	return nil
}

// settleOnce also returns the statements for which merchants wait.
func (s *Closer) settleOnce(ctx context.Context, report *dayReport, request books.SettlementRequest) ([]books.Gap, error) {
	result, err := s.Settle(ctx, request)
	all, _ := result.Body.(books.Settlements)
	switch {
	case err != nil:
	case len(all.Uncompared) > 0:
		err = fmt.Errorf("some merchants wait until the statement for %s of channel %s is compared, or for a waiver", all.Uncompared[0].Day, all.Uncompared[0].Channel)
	case result.Status == http.StatusServiceUnavailable: // After a conflict, a later cycle includes the day.
		err = errors.New("some merchants could not be settled; POST /settlements names them")
	}
	report.BooksInDoubt = all.InDoubt
	report.Warning = cmp.Or(all.Warning, report.Warning)
	report.Settled = err == nil
	return all.Uncompared, err
}

// PostDayEnd ends a day now. It compares every statement again.
func (s *Closer) PostDayEnd(r *http.Request) (any, error) {
	in, err := jsonapi.Decode[struct {
		Day    string `json:"day"`
		Early  bool   `json:"early"`
		Settle *bool  `json:"settle"`
		Waiver string `json:"waiver"`
		Reason string `json:"reason"`
	}](r.Body)
	request := &books.SettlementRequest{By: problem.OperatorOf(r), Reason: in.Reason, Waiver: in.Waiver}
	if err := cmp.Or(err, request.CheckTexts()); err != nil {
		return nil, err
	}
	day, err := time.Parse(time.DateOnly, in.Day)
	if err != nil {
		return nil, problem.CheckDay("day", in.Day)
	}
	c, err := s.Settings.Current(r.Context())
	if err != nil {
		return nil, err
	}
	if today := c.Day(s.Store.Now()); in.Day > today || in.Day == today && !in.Early {
		return nil, problem.Refused("cycle_open", "day", "it is %s in %s, so the day has not ended; early: true ends today so far", today, c.Zone)
	}
	if in.Settle != nil && !*in.Settle {
		request = nil
	}
	report, err := s.endDay(r.Context(), c, day, nil, request)
	if err != nil {
		return nil, problem.Unavailable("%v", err)
	}
	return report, nil
}

// GetDay serves GET /day-end/days/{day}.
func (s *Closer) GetDay(r *http.Request) (any, error) {
	day := r.PathValue("day")
	if err := problem.CheckDay("day", day); err != nil {
		return nil, err
	}
	report, _, err := store.Load[*dayReport](r.Context(), s.Store, store.SharedAccount(store.KindDay, day))
	if err == nil && report == nil {
		err = problem.NotFound("the report of day", day)
	}
	return report, err
}
