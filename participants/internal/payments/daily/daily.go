// Package daily has the platform's daily report (docs/reference/books.md).
//
// It derives every figure from the stored postings and changes nothing. The books' counters and the buyers' accounts are written
// separately from those postings, so comparing the three finds a posting that is missing or counted twice.
package daily

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/recheck"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// Reporter is safe for concurrent use.
type Reporter struct {
	Store    *store.Store
	Settings *settings.Source
	// Holdings is balance.Service.Holdings, and Backlog is books.Keeper.Backlog.
	Holdings func(context.Context) (balances, debts map[string]int64, _ error)
	Backlog  func(context.Context) (books.Backlog, error)
	// Actions returns the newest records of the audit trail in a time.
	Actions func(ctx context.Context, fromMS, beforeMS int64) (_ []*accounting.Action, more bool, _ error)
	// Unreconciled is dayend.Closer.Unreconciled.
	Unreconciled func(ctx context.Context, c *settings.Settings, day string) ([]string, error)
	// CheckStores fails unless this region's databases are current.
	CheckStores func(context.Context) error
	// Pause is nil except in tests.
	Pause recheck.Pause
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
	// Receivables and Debtors are those at the end of the day.
	Receivables []Receivable `json:"receivables"`
	Debtors     []Debtor     `json:"debtors"`
	// Actions are the day's part of the audit trail, oldest first.
	Actions []*accounting.Action `json:"actions"`
}

// Holding compares the buyers' accounts with the books, at the time of the request.
type Holding struct {
	Currency string `json:"currency"`
	// Accounts must be Books plus Unbooked. It is net of Debts.
	Accounts int64 `json:"accounts"`
	Books    int64 `json:"books"`
	Unbooked int64 `json:"unbooked"`
	Debts    int64 `json:"debts"`
}

// requested returns the day in a request's path.
func (s *Reporter) requested(r *http.Request, parameters ...string) (*settings.Settings, span, error) {
	if err := jsonapi.CheckQuery(r, parameters...); err != nil {
		return nil, span{}, err
	}
	c, err := s.Settings.Current(r.Context())
	if err := cmp.Or(err, s.CheckStores(r.Context())); err != nil {
		return nil, span{}, err
	}
	start, err := time.ParseInLocation(time.DateOnly, r.PathValue("day"), c.Location())
	if err != nil || start.After(s.Store.Now()) {
		return nil, span{}, problem.Invalid("day", "it must be a business day up to %s", c.Day(s.Store.Now()))
	}
	return c, span{start.UnixMilli(), start.AddDate(0, 0, 1).UnixMilli()}, nil
}

// catchUp returns when this region has every book's latest version.
func (s *Reporter) catchUp(ctx context.Context) error {
	const patience = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return s.Store.CatchUp(ctx, store.KindBook, 1)
}

func (s *Reporter) report(ctx context.Context, c *settings.Settings, day span) (*Report, error) {
	lag := s.catchUp(ctx)
	read := func(ctx context.Context) (*Report, error) { return s.read(ctx, c, day) }
	r, unconfirmed, err := recheck.Read(ctx, s.Pause, read, func(r *Report) []string { return r.Faults })
	if err != nil {
		return nil, err
	}
	var hasMore bool
	if r.Actions, hasMore, err = s.Actions(ctx, day.fromMS, day.beforeMS); err != nil {
		return nil, err
	}
	slices.Reverse(r.Actions)
	for _, a := range r.Actions {
		a.At = a.At.In(c.Location())
	}
	r.Day, r.Zone = c.Day(time.UnixMilli(day.fromMS)), c.Zone
	r.Faults = slices.DeleteFunc(r.Faults, func(fault string) bool { return slices.Contains(unconfirmed, fault) })
	r.Unconfirmed = append(r.Unconfirmed, unconfirmed...)
	r.Checked = lag == nil && len(r.Unconfirmed) == 0
	r.Balanced = len(r.Faults) == 0
	r.noteIf(day.has(s.Store.Now().UnixMilli()), "the day has not ended")
	r.noteIf(lag != nil, "this region may lack another's entries: %v", lag)
	r.noteIf(len(r.Unconfirmed) > 0, "not checked, because payments in flight may explain that %s", strings.Join(r.Unconfirmed, ", and that "))
	r.noteIf(hasMore, "only %d actions are shown; GET /audit has all", len(r.Actions))
	open, err := s.Unreconciled(ctx, c, r.Day)
	r.Notes = append(r.Notes, open...)
	return r, err
}

func (r *Report) noteIf(condition bool, format string, args ...any) {
	if condition {
		r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
	}
}

// read sums all postings, and compares them with the books' counters and the buyers' accounts.
func (s *Reporter) read(ctx context.Context, c *settings.Settings, day span) (*Report, error) {
	all, posted, counted, refunding := sheets{}, accounting.Counters{}, accounting.Counters{}, map[string]int64{}
	owing := newPositions(c)
	var precedesOpening bool
	err := s.Store.Scan(ctx, "kind IN (?, ?, ?, ?)", []any{store.KindPayment, store.KindBatch, store.KindSettlement, store.KindBook}, func(id string, a store.Account) error {
		if kind, _, _ := store.Split(id); kind == store.KindBook {
			counted.Post(accounting.Counters(a.Counters).Legs())
			return nil
		}
		entries, err := entriesOf(id, a, refunding)
		for _, e := range entries {
			all.add(day, e)
			if e.ReportedMS() < day.beforeMS {
				owing.add(e)
			}
			posted.Post(e.Legs)
			precedesOpening = precedesOpening || e.Type == books.TypeOpening && e.ReportedMS() >= day.beforeMS
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the postings: %w", err)
	}
	r := &Report{Currencies: []*Sheet{}, Faults: []string{}, Notes: []string{}, Buyers: []Holding{}, Receivables: owing.receivables(), Debtors: owing.debtors()}
	r.noteIf(precedesOpening, "an opening balance was posted after this day, so the buyers' total may lack earlier deposits")
	for _, currency := range slices.Sorted(maps.Keys(all)) {
		r.Currencies = append(r.Currencies, all[currency])
		r.faultUnlessZero(all[currency].Closing.Difference, currency, "the money differs from what is owed and earned")
	}
	counted.Add(posted, -1)
	for _, l := range counted.Legs() {
		r.faultUnlessZero(l.Amount, l.Currency, "the books' account "+l.Account+" differs from its postings")
	}
	return r, s.compareBuyers(ctx, r, day, posted.Balances()[accounting.Buyers], refunding)
}

func (r *Report) faultUnlessZero(difference int64, currency, text string) {
	if difference != 0 {
		r.Faults = append(r.Faults, text+" by "+channelfile.Money(difference, currency))
	}
}

func (s *Reporter) compareBuyers(ctx context.Context, r *Report, day span, booked, refunding map[string]int64) error {
	backlog, backlogErr := s.Backlog(ctx)
	balances, debts, err := s.Holdings(ctx)
	if err := cmp.Or(backlogErr, err); err != nil {
		return fmt.Errorf("read the buyers' accounts: %w", err)
	}
	r.noteIf(backlog.Entries > 0 && backlog.OldestMS < day.beforeMS, "some entries up to this day are not booked yet")
	if backlog.IsPartial {
		r.Unconfirmed = append(r.Unconfirmed, "more entries are unbooked than can be counted")
		return nil
	}
	currencies := maps.Clone(balances)
	maps.Copy(currencies, booked)
	for _, currency := range slices.Sorted(maps.Keys(currencies)) {
		h := Holding{currency, balances[currency], booked[currency], backlog.ToBuyers[currency] - refunding[currency], debts[currency]}
		r.Buyers = append(r.Buyers, h)
		r.faultUnlessZero(h.Accounts-h.Books-h.Unbooked, currency, "the buyers' accounts differ from the books")
	}
	return nil
}

// entriesOf returns the postings of a payment, batch or settlement. It adds the open refunds of top-ups to refunding by currency:
// they have left their buyers, and are posted when the channel confirms them.
func entriesOf(id string, a store.Account, refunding map[string]int64) ([]accounting.Entry, error) {
	switch kind, _, _ := store.Split(id); {
	case a.Version == 0:
		return nil, nil
	case kind == store.KindBatch:
		b, err := store.Decode[books.Batch](a)
		entries := b.Entries(a.CreatedMS)
		for i := range entries {
			entries[i].Type = typeOf(entries[i])
		}
		return entries, err
	case kind == store.KindSettlement:
		st, err := store.Decode[books.Settlement](a)
		return []accounting.Entry{{ID: st.ID, Type: books.TypeSettled, Merchant: st.Merchant, Number: st.Cycle, PostedMS: st.Created.UnixMilli(), Legs: st.Legs}}, err
	}
	p, err := store.Decode[gateway.Payment](a)
	entries := p.Postings(a)
	if p.Request.TopUp != "" {
		refunding[p.Request.Currency] += p.RefundTotal(gateway.Processing)
		for i := range entries {
			entries[i].Type = "top_up." + strings.TrimPrefix(entries[i].Type, "payment.")
		}
	}
	return entries, err
}
