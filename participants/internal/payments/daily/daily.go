// Package daily has the platform's daily report (docs/reference/books.md).
//
// It derives every figure from the stored postings. The books' counters and the buyers' accounts are written separately from those
// postings, so comparing the three finds a posting that is missing or counted twice. A large deployment does that once a day, and its
// reports start from the stored result; see closing.go.
package daily

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/recheck"
)

// Reporter is safe for concurrent use.
type Reporter struct {
	Store    *store.Store
	Settings *settings.Source
	// Holdings is balance.Service.Holdings, and Backlog is books.Keeper.Backlog.
	Holdings func(context.Context) (balances, debts map[string]int64, buyers int, _ error)
	Backlog  func(context.Context) (books.Backlog, error)
	// Actions returns the newest records of the audit trail in a time.
	Actions func(ctx context.Context, fromMS, beforeMS int64) (_ []*accounting.Action, more bool, _ error)
	// Unreconciled is dayend.Closer.Unreconciled.
	Unreconciled func(ctx context.Context, c *settings.Settings, day string) ([]string, error)
	// BankPosition is dayend.Closer.BankPosition.
	BankPosition func(context.Context, *settings.Settings, time.Time) (_ *history.BankPosition, note string, _ error)
	// CheckStores fails unless this region's databases are current.
	CheckStores func(context.Context) error
	// Pause is nil except in tests. They may also lower LargeFrom, which replaces largeFrom unless it is 0.
	Pause     recheck.Pause
	LargeFrom int
}

// Report is the answer of GET /reports/{day}.
type Report struct {
	Day        string   `json:"day"`
	Zone       string   `json:"zone"`
	Currencies []*Sheet `json:"currencies"`
	// Balanced means that Faults is empty.
	Balanced bool `json:"balanced"`
	// Checked is false if the postings could not be compared with the accounts. Unconfirmed then has what differed.
	Checked     bool     `json:"checked"`
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	// Faults were the same in two readings. Notes say why the report may still change.
	Faults []string  `json:"faults"`
	Notes  []string  `json:"notes"`
	Buyers []Holding `json:"buyers_now"`
	// CheckedAt is when all postings and Buyers were read.
	CheckedAt time.Time `json:"checked_at"`
	// Receivables and Debtors are those at the end of the day.
	Receivables []Receivable `json:"receivables"`
	Debtors     []Debtor     `json:"debtors"`
	// Bank is empty unless the bank's statement of the day is compared.
	Bank []BankBalance `json:"bank,omitempty"`
	// Actions are the day's part of the audit trail, oldest first.
	Actions []*accounting.Action `json:"actions"`
}

// Holding compares the buyers' accounts with the books.
type Holding struct {
	Currency string `json:"currency"`
	// Accounts must be Books plus Unbooked. It is net of Debts.
	Accounts int64 `json:"accounts"`
	Books    int64 `json:"books"`
	Unbooked int64 `json:"unbooked"`
	Debts    int64 `json:"debts"`
}

// requested returns the day in a request's path.
func (s *Reporter) requested(r *http.Request, parameters ...string) (*settings.Settings, *businessDay, error) {
	if err := jsonapi.CheckQuery(r, parameters...); err != nil {
		return nil, nil, err
	}
	c, err := s.Settings.Current(r.Context())
	if err := cmp.Or(err, s.CheckStores(r.Context())); err != nil {
		return nil, nil, err
	}
	invalid := problem.Invalid("day", "it must be a business day up to %s", c.Day(s.Store.Now()))
	date, err := time.Parse(time.DateOnly, r.PathValue("day"))
	if err != nil {
		return nil, nil, invalid
	}
	day, err := s.closings().find(r.Context(), c, date)
	if err == nil && day.fromMS > s.Store.Now().UnixMilli() && day.name > c.Day(s.Store.Now()) {
		return nil, nil, invalid
	}
	return c, day, err
}

// catchUp returns when this region has every book's latest version.
func (s *Reporter) catchUp(ctx context.Context) error {
	const patience = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return s.Store.CatchUp(ctx, store.KindBook, 1)
}

// report reads every posting if readsAll is set.
func (s *Reporter) report(ctx context.Context, c *settings.Settings, day *businessDay, readsAll bool) (*Report, error) {
	r, err := s.figures(ctx, c, day, readsAll)
	if err != nil {
		return nil, err
	}
	var hasMore bool
	if r.Actions, hasMore, err = s.Actions(ctx, day.fromMS, day.beforeMS); err != nil {
		return nil, err
	}
	slices.Reverse(r.Actions)
	for _, a := range r.Actions {
		a.At = a.At.In(day.zone)
	}
	for i, debtor := range r.Debtors {
		m, err := s.Settings.Merchant(ctx, debtor.Merchant)
		if err != nil {
			return nil, fmt.Errorf("read the name of merchant %s: %w", debtor.Merchant, err)
		}
		r.Debtors[i].Merchant = m.BalanceID(debtor.Merchant)
	}
	position, note, err := s.BankPosition(ctx, c, day.date)
	if err != nil {
		return nil, fmt.Errorf("read the comparison with the bank: %w", err)
	}
	if position != nil {
		r.Bank = bankBalances(r.Currencies, position)
	}
	r.noteIf(note != "", "%s", note)
	r.CheckedAt = r.CheckedAt.In(day.zone)
	r.noteIf(day.beforeMS > s.Store.Now().UnixMilli(), "the day has not ended")
	r.noteIf(len(r.Unconfirmed) > 0, "not checked, because payments in flight may explain that %s", strings.Join(r.Unconfirmed, ", and that "))
	r.noteIf(hasMore, "only %d actions are shown; GET /audit has all", len(r.Actions))
	open, err := s.Unreconciled(ctx, c, r.Day)
	r.Notes = append(r.Notes, open...)
	return r, err
}

// figures returns a report without its actions and day end's notes.
func (s *Reporter) figures(ctx context.Context, c *settings.Settings, day *businessDay, readsAll bool) (*Report, error) {
	isLarge, err := s.isLarge(ctx, day)
	if err != nil {
		return nil, err
	}
	if isLarge && !readsAll {
		if r, err := s.fromClosing(ctx, day); r != nil || err != nil {
			return r, err
		}
	}
	all, err := s.readTwice(ctx, day, nil)
	if err != nil {
		return nil, err
	}
	if isLarge || s.hasMany(all.buyers) {
		err := s.closings().record(ctx, c, all)
		all.noteIf(err != nil, "the day's stored totals were not updated: %v", err)
	}
	return &all.Report, nil
}

// fromClosing returns nil if every posting must be read.
func (s *Reporter) fromClosing(ctx context.Context, day *businessDay) (r *Report, _ error) {
	switch {
	case day.own.Totals != nil:
		r = &day.own.Totals.Report
	case day.base.Totals != nil:
		since, err := s.readTwice(ctx, day, &day.base)
		if err != nil || !since.Balanced || since.owing.lacksDays() { // The stored totals may lack a late entry.
			return nil, err
		}
		r = &since.Report
	default:
		return nil, nil
	}
	r.Notes = append(r.Notes, "all postings and the buyers' accounts were last checked at "+r.CheckedAt.In(day.zone).Format(time.DateTime)+"; check=true checks them now")
	return r, nil
}

func (r *Report) noteIf(condition bool, format string, args ...any) {
	if condition {
		r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
	}
}
