package daily

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/recheck"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file sums the postings, and compares them with the books' counters and the buyers' accounts.

// reading is one pass over the postings.
type reading struct {
	Report
	day *businessDay
	// base has the totals before the postings that are read. Without one, all are read.
	base   *closing
	sheets sheets
	owing  *positions
	// untilEnd has the balances of all books at the end of the day. posted and counted have the current ones, by book.
	untilEnd        accounting.Counters
	posted, counted map[string]accounting.Counters
	// writes counts the versions of the books' documents.
	writes    int64
	refunding map[string]int64
	buyers    int
	faults    []fault
	// mayLackEntries means that some entries up to the day are not booked or replicated yet.
	mayLackEntries, precedesOpening bool
}

// fault is confirmed if a second reading finds it in the same state of its accounts. Its amount is not enough, because two payments of
// one price leave the same difference while each is in flight.
type fault struct{ text, state string }

func (f fault) key() string { return f.text + "\n" + f.state }

// anyBook stands for all books in a reading with a base, which has only their sum.
const anyBook = ""

// writeSlack is how much earlier than its posting a document may seem to be written. A larger skew shows as a fault.
const writeSlack = 10 * time.Minute

func (s *Reporter) readTwice(ctx context.Context, day *businessDay, base *closing) (*reading, error) {
	lag := s.catchUp(ctx)
	read := func(ctx context.Context) (*reading, error) { return s.read(ctx, day, base) }
	r, unconfirmed, err := recheck.Read(ctx, s.Pause, read, func(r *reading) (keys []string) {
		for _, f := range r.faults {
			keys = append(keys, f.key())
		}
		return keys
	})
	if err != nil {
		return nil, err
	}
	for _, f := range r.faults {
		if slices.Contains(unconfirmed, f.key()) {
			r.Unconfirmed = append(r.Unconfirmed, f.text)
		} else {
			r.Faults = append(r.Faults, f.text)
		}
	}
	r.Checked = lag == nil && len(r.Unconfirmed) == 0
	r.Balanced = len(r.Faults) == 0
	r.mayLackEntries = r.mayLackEntries || lag != nil
	r.noteIf(lag != nil, "this region may lack another's entries: %v", lag)
	return r, nil
}

func (s *Reporter) read(ctx context.Context, day *businessDay, base *closing) (*reading, error) {
	r := &reading{
		Report: Report{Day: day.name, Zone: day.zone.String(), Currencies: []*Sheet{}, Faults: []string{}, Notes: []string{}, Buyers: []Holding{}, CheckedAt: s.Store.Clock()},
		day:    day, base: base, sheets: sheets{}, owing: newPositions(day.zone), refunding: map[string]int64{},
		untilEnd: accounting.Counters{}, posted: map[string]accounting.Counters{}, counted: map[string]accounting.Counters{},
	}
	clause, args := "kind IN (?, ?, ?, ?)", []any{store.KindBook, store.KindPayment, store.KindBatch, store.KindSettlement}
	if base != nil {
		r.startFrom(base.Totals)
		clause, args = "kind = ? OR kind IN (?, ?, ?) AND updated_ms >= ?", append(args, base.BeforeMS-writeSlack.Milliseconds())
	}
	if err := s.Store.Scan(ctx, clause, args, r.add); err != nil {
		return nil, fmt.Errorf("read the postings: %w", err)
	}
	r.finish()
	backlog, err := s.Backlog(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the unbooked entries: %w", err)
	}
	r.mayLackEntries = backlog.Entries > 0 && backlog.OldestMS < day.beforeMS
	r.noteIf(r.mayLackEntries, "some entries up to this day are not booked yet")
	if base != nil {
		return r, nil
	}
	return r, s.compareBuyers(ctx, r, backlog)
}

func (r *reading) startFrom(stored *totals) {
	opening := accounting.Entry{Legs: stored.Balances} // Its time precedes every day.
	r.sheets.add(r.day.span, opening)
	r.untilEnd.Post(opening.Legs)
	r.countersOf(r.posted, anyBook).Post(opening.Legs)
	for _, sheet := range stored.Currencies {
		r.sheets.of(sheet.Currency)
	}
	r.owing.startFrom(stored.Unremitted)
	r.Buyers, r.CheckedAt, r.Unconfirmed = stored.Buyers, stored.CheckedAt, slices.Clone(stored.Unconfirmed)
}

func (r *reading) countersOf(byBook map[string]accounting.Counters, book string) accounting.Counters {
	if r.base != nil {
		book = anyBook
	}
	if byBook[book] == nil {
		byBook[book] = accounting.Counters{}
	}
	return byBook[book]
}

// add takes a book or a document with postings. With a base, a merchant's balance is that of its book less the later postings.
func (r *reading) add(id string, a store.Account) error {
	if kind, _, book := store.Split(id); kind == store.KindBook {
		legs := accounting.Counters(a.Counters).Legs()
		r.countersOf(r.counted, book).Post(legs)
		r.writes += a.Writes
		if r.base != nil {
			r.owing.addMerchant(book, legs, 1)
		}
		return nil
	}
	entries, book, err := entriesOf(id, a, r.refunding)
	for _, e := range entries {
		if r.base != nil && e.ReportedMS() < r.base.BeforeMS {
			continue
		}
		r.countersOf(r.posted, book).Post(e.Legs)
		isLater := e.ReportedMS() >= r.day.beforeMS
		switch {
		case isLater && r.base != nil:
			r.owing.addMerchant(book, e.Legs, -1)
		case !isLater && r.base == nil:
			r.owing.addMerchant(book, e.Legs, 1)
		}
		if isLater {
			r.precedesOpening = r.precedesOpening || e.Type == books.TypeOpening
			continue
		}
		r.sheets.add(r.day.span, e)
		r.owing.addChannels(e)
		r.untilEnd.Post(e.Legs)
	}
	return err
}

func (r *reading) finish() {
	r.Receivables, r.Debtors = r.owing.receivables(), r.owing.debtors()
	r.noteIf(r.precedesOpening, "an opening balance was posted after this day, so the buyers' total may lack earlier deposits")
	for _, currency := range slices.Sorted(maps.Keys(r.sheets)) {
		r.Currencies = append(r.Currencies, r.sheets[currency])
		r.faultUnlessZero(r.sheets[currency].Closing.Difference, currency, "the money differs from what is owed and earned", "")
	}
	for book := range r.posted {
		r.countersOf(r.counted, book)
	}
	for _, book := range slices.Sorted(maps.Keys(r.counted)) {
		differences := maps.Clone(r.counted[book])
		differences.Add(r.posted[book], -1)
		for _, l := range differences.Legs() {
			text := "the books' account " + l.Account + " of " + cmp.Or(book, "all merchants") + " differs from its postings"
			r.faultUnlessZero(l.Amount, l.Currency, text, r.stateOf(book))
		}
	}
}

// stateOf is empty with a base. Any payment changes the sum of the books, and a fault there only causes a reading of all postings.
func (r *reading) stateOf(book string) string {
	if r.base != nil {
		return ""
	}
	return fmt.Sprint(r.counted[book], r.posted[book])
}

func (r *reading) faultUnlessZero(difference int64, currency, text, state string) {
	if difference != 0 {
		r.faults = append(r.faults, fault{text + " by " + channelfile.Money(difference, currency), state})
	}
}

func (s *Reporter) compareBuyers(ctx context.Context, r *reading, backlog books.Backlog) error {
	balances, debts, buyers, err := s.Holdings(ctx)
	if err != nil {
		return fmt.Errorf("read the buyers' accounts: %w", err)
	}
	r.buyers = buyers
	if backlog.IsPartial {
		r.Unconfirmed = append(r.Unconfirmed, "more entries are unbooked than can be counted")
		return nil
	}
	posted := accounting.Counters{}
	for _, own := range r.posted {
		posted.Add(own, 1)
	}
	booked := posted.Balances()[accounting.Buyers]
	currencies := maps.Clone(balances)
	maps.Copy(currencies, booked)
	for _, currency := range slices.Sorted(maps.Keys(currencies)) {
		h := Holding{currency, balances[currency], booked[currency], backlog.ToBuyers[currency] - r.refunding[currency], debts[currency]}
		r.Buyers = append(r.Buyers, h)
		state := fmt.Sprint(h, r.writes, backlog.Entries) // A payment and its refund leave the totals as they were.
		r.faultUnlessZero(h.Accounts-h.Books-h.Unbooked, currency, "the buyers' accounts differ from the books", state)
	}
	return nil
}

// entriesOf returns the postings of a payment, batch or settlement, and their book. It adds the open refunds of top-ups to refunding by
// currency: they have left their buyers, and are posted when the channel confirms them.
func entriesOf(id string, a store.Account, refunding map[string]int64) (_ []accounting.Entry, book string, _ error) {
	switch kind, _, tag := store.Split(id); {
	case a.Version == 0:
		return nil, tag, nil
	case kind == store.KindBatch:
		b, err := store.Decode[books.Batch](a)
		entries := b.Entries(a.CreatedMS)
		for i := range entries {
			entries[i].Type = typeOf(entries[i])
		}
		return entries, tag, err
	case kind == store.KindSettlement:
		st, err := store.Decode[books.Settlement](a)
		return []accounting.Entry{{ID: st.ID, Type: books.TypeSettled, Merchant: st.Merchant, Number: st.Cycle, PostedMS: st.Created.UnixMilli(), Legs: st.Legs}}, tag, err
	}
	p, err := store.Decode[gateway.Payment](a)
	entries := p.Postings(a)
	if p.Request.TopUp != "" {
		refunding[p.Request.Currency] += p.RefundTotal(gateway.Processing)
		for i := range entries {
			entries[i].Type = "top_up." + strings.TrimPrefix(entries[i].Type, "payment.")
		}
	}
	return entries, p.Merchant, err
}
