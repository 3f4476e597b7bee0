package books

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/jobs"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file posts what buyers had before the books covered it. The amount comes from the accounts' logs and not from their balances,
// so it hides no missing posting. It can change later: by an import, by adopting earlier income, or when a failed region returns an
// old deposit. Each change is posted as another entry.

// TypeOpening is the type of those entries.
const TypeOpening = "books.opened"

// PostOpening brings the opening balance up to date. It does nothing unless this region is the home of the platform's book.
func (s *Keeper) PostOpening(ctx context.Context) (isHome bool, _ error) {
	if err := s.CheckStores(ctx); err != nil {
		return false, storecheck.UnlessUnconfirmed(err)
	}
	if _, isHome, err := s.Store.Local(ctx, store.BookAccount(accounting.PlatformID)); err != nil || !isHome {
		return false, err
	}
	due, err := s.openingBalance(ctx)
	if err != nil {
		return true, fmt.Errorf("compute the opening balance: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout)
	defer cancel()
	for _, currency := range slices.Sorted(maps.Keys(due)) {
		if err := store.Retry(ctx, func() error { return s.setOpening(ctx, currency, due[currency]) }); err != nil {
			return true, fmt.Errorf("post the opening balance in %s: %w", currency, err)
		}
	}
	return true, nil
}

// openingBalance is the money that has no author, less the earlier payments that no book has.
func (s *Keeper) openingBalance(ctx context.Context) (map[string]int64, error) {
	sinceMS, _, sinceErr := s.Since(ctx)
	sums, hasImports, err := s.Balances.Unposted(ctx)
	if err := cmp.Or(sinceErr, err); err != nil || sinceMS == 0 && !hasImports {
		return sums, err
	}
	return sums, s.Balances.EachEntry(ctx, func(entries []core.Entry) error {
		jobs.Progress(ctx)
		earlier := map[string]core.Entry{}
		for _, e := range entries {
			if e.Imported || e.AtMS < sinceMS {
				earlier[e.ID] = e
			}
		}
		booked, err := s.Store.Booked(ctx, slices.Collect(maps.Keys(earlier)))
		for id, e := range earlier {
			if booked[id] == "" {
				sums[e.Currency] += e.ToBuyers()
			}
		}
		return err
	})
}

// setOpening posts the difference to the version of the book that it replaces, so two processes post it once.
func (s *Keeper) setOpening(ctx context.Context, currency string, due int64) error {
	d, err := s.Draft(ctx, accounting.PlatformID)
	if err != nil {
		return err
	}
	posted := -d.Balances(accounting.Opening)[currency]
	if posted == due {
		return nil
	}
	record := accounting.Action{
		ID: fmt.Sprint("opened-", d.ledger.batches+1), Type: TypeOpening, Amount: due - posted, Currency: currency,
		Author: accounting.Author{By: "upgrade", Reason: "buyers' money that was imported or is older than data format 6", At: s.Store.Clock()},
		Old:    accounting.Values{"opening": posted}, New: accounting.Values{"opening": due},
	}
	m := messages.Message{AtMS: record.At.UnixMilli(), Earlier: true, Event: messages.Event{ID: record.ID, Type: TypeOpening, Amount: record.Amount, Currency: currency}}
	changes, err := d.batch(ctx, []entry{fundingEntry(m, accounting.Opening, record.Amount, record.Author)})
	if err != nil {
		return err
	}
	return s.Store.Commit(ctx, append(trail.With(s.Store, changes[0], record), changes[1:]...)...)
}
