package books

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file moves durable payments and refunds from the outboxes into batches. One global transaction writes a merchant's next batch,
// adds its postings to the book, and creates its deliveries. A balance payment's fee is therefore decided once, whichever
// regions have committed the payment.
//
// No entry is booked twice:
//  1. The book counts the merchant's batches, and a batch commits only by replacing the version of the book that was read first.
//  2. After reading the book, this region checks that it has every one of those batches.
//  3. A batch and its rows in gateway_booked are written together. They are looked up after that check, so an entry that is not found
//     is in none of those batches. A later batch has changed the book, and makes the commit fail.
//
// No entry is lost: every region lists it when it writes the order, and removes it only when it finds it booked.
// Whichever region is the merchant's home books it. relisting.go restores a row that was lost outside the service.

const (
	bookingPage   = 4000
	bookingAtOnce = 16
	// batchEntries is about as many short entries as fit in one transaction.
	batchEntries = 140
	// A round is followed by a pause for each merchant that it has booked, so that batches grow with the load.
	pausePerMerchant                 = 800 * time.Millisecond
	minBookingPause, maxBookingPause = time.Second, 15 * time.Second
)

// A book has these counters beside its balances. No release's settlement changes them.
const (
	counterBatches = "batches"
	counterEntries = "entries"
	counterIncome  = "income" // the batches' balance payments less refunds
	// counterTracked equals counterBatches unless an older release wrote the last batch; see accounting.Entry.Unbooked.
	counterTracked = "tracked"
)

// ledger is one merchant's part of a round.
type ledger struct {
	id, name string // here and in the outbox
	account  store.Account
	head     book
	// batches and booked count the merchant's batches and their entries.
	batches, booked int64
	// ready means that this region is the book's home and has all of its batches.
	ready   bool
	entries []entry
	// afterOlder is the change that the next batch adds if an older release wrote the last.
	afterOlder accounting.Counters
}

// open takes the stored book.
func (l *ledger) open(stored store.Account) (err error) {
	l.account = stored
	l.booked = l.account.Counters[counterEntries]
	l.batches = l.account.Counters[counterBatches]
	if untracked := l.batches - l.account.Counters[counterTracked]; untracked != 0 {
		l.afterOlder = accounting.Counters(l.account.Counters).DistrustUnbooked()
		l.afterOlder[counterTracked] = untracked
	}
	l.head, err = store.Decode[book](stored)
	return err
}

// entry is a message with the change to the book that it still needs.
type entry struct {
	messages.Message
	posting accounting.Counters
	income  int64
	manual  *Manual
}

// BookOnce goes through the outboxes, and returns the pause before the next round.
func (s *Keeper) BookOnce(ctx context.Context) (time.Duration, error) {
	sinceMS, ok, err := s.Since(ctx)
	if !ok {
		return minBookingPause, err
	}
	if err := s.CheckStores(ctx); err != nil {
		return minBookingPause, storecheck.UnlessUnconfirmed(err)
	}
	s.booking.Lock()
	defer s.booking.Unlock()
	var pause time.Duration
	err = s.Outboxes(func(list Outbox) (failures error) {
		for after := (outbox.Item{}); ; {
			page, err := list.Page(ctx, after, bookingPage)
			if err != nil || len(page) == 0 {
				return errors.Join(failures, err)
			}
			merchants, err := s.bookPage(ctx, sinceMS, list, page)
			failures = cmp.Or(failures, err)
			pause += time.Duration(merchants) * pausePerMerchant
			if len(page) < bookingPage {
				return failures
			}
			after = page[len(page)-1]
		}
	})
	return min(max(pause, minBookingPause), maxBookingPause), err
}

// bookPage returns the number of merchants that had something to book.
func (s *Keeper) bookPage(ctx context.Context, sinceMS int64, list Outbox, page []outbox.Item) (merchants int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, tasks.Timeout)
	defer cancel()
	ledgers, err := s.openLedgers(ctx, page)
	if err != nil {
		return 0, err
	}
	open, err := s.dropBooked(ctx, sinceMS, list, page)
	open = slices.DeleteFunc(open, func(item outbox.Item) bool { return !ledgers[item.Merchant].ready })
	if err != nil || len(open) == 0 {
		return 0, err
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return 0, err
	}
	if list == s.ChannelOutbox {
		err = s.addChannelEntries(ctx, ledgers, open)
	} else {
		err = s.addBalanceEntries(ctx, sinceMS, c, ledgers, open)
	}
	var commits errgroup.Group
	commits.SetLimit(bookingAtOnce)
	for _, l := range ledgers {
		if len(l.entries) > 0 {
			merchants++
			commits.Go(func() error { return s.commitBatches(ctx, c, l) })
		}
	}
	return merchants, errors.Join(err, commits.Wait())
}

// openLedgers takes steps 1 and 2. Replicas do so too, so that a new home has little left to check.
func (s *Keeper) openLedgers(ctx context.Context, page []outbox.Item) (map[string]*ledger, error) {
	ledgers := map[string]*ledger{}
	var ids, accounts []string
	for _, item := range page {
		if ledgers[item.Merchant] == nil {
			l := &ledger{id: settings.MerchantID(item.Merchant), name: item.Merchant}
			ledgers[l.name] = l
			ids = append(ids, l.id)
			accounts = append(accounts, store.BookAccount(l.id))
		}
	}
	have, err := s.Store.Verified(ctx, ids) // It is read first, so that no intact count exceeds its book's.
	if err != nil {
		return nil, err
	}
	found, err := s.Store.LocalAll(ctx, accounts)
	if err != nil {
		return nil, fmt.Errorf("read %d books: %w", len(accounts), err)
	}
	want := map[string]int64{}
	for _, l := range ledgers {
		reading := found[store.BookAccount(l.id)]
		if err := errors.Join(l.open(reading.State), reading.Err); err != nil {
			s.Log.Warn("a merchant's book cannot be read; run lockstep drift run", "merchant", l.name, "err", err)
			continue
		}
		l.ready = reading.Home && l.account.Pending == 0 && l.account.Writes >= l.account.Version
		want[l.id] = l.batches
	}
	err = s.verifyBatches(ctx, have, want)
	for _, l := range ledgers {
		l.ready = l.ready && (have[l.id] >= l.batches || mutant.On(mutant.BookWithoutBatches))
	}
	return ledgers, err
}

// verifyBatches updates have to the number of each merchant's first batches that this region has. It consumes want.
func (s *Keeper) verifyBatches(ctx context.Context, have, want map[string]int64) (err error) {
	for id, n := range want {
		if have[id] < 0 || have[id] > n {
			s.Log.Warn("gateway_verified disagrees with a merchant's book; checking all of its batches again", "merchant", id, "verified", have[id], "batches", n)
			have[id] = 0
			err = errors.Join(err, s.Store.SetVerified(ctx, map[string]int64{id: 0}))
		}
	}
	for err == nil {
		next := map[string]string{}
		for id, n := range want {
			if have[id] < n && len(next) < 100 {
				next[store.BatchAccount(id, have[id]+1)] = id
			}
		}
		if len(next) == 0 {
			break
		}
		found, readErr := s.Store.LocalAll(ctx, slices.Collect(maps.Keys(next)))
		if readErr != nil {
			return fmt.Errorf("read %d batches: %w", len(next), readErr)
		}
		reached := map[string]int64{}
		for account, id := range next {
			if found[account].Err != nil || found[account].State.Version == 0 { // Replication or drift repair will bring it.
				delete(want, id)
				continue
			}
			have[id]++
			reached[id] = have[id]
		}
		err = s.Store.SetVerified(ctx, reached)
	}
	return err
}

// dropBooked takes step 3, and returns the items that are left.
func (s *Keeper) dropBooked(ctx context.Context, sinceMS int64, list Outbox, page []outbox.Item) (open []outbox.Item, _ error) {
	ids := make([]string, len(page))
	for i, item := range page {
		ids[i] = item.ID
	}
	found, err := s.Store.Booked(ctx, ids)
	if err != nil {
		return nil, err
	}
	var booked []outbox.Item
	for _, item := range page {
		if found[item.ID] != "" {
			booked = append(booked, item)
		} else if item.AtMS >= sinceMS {
			open = append(open, item)
		}
	}
	if len(booked)+len(open) < len(page) {
		err = list.DropBefore(ctx, sinceMS)
	}
	return open, errors.Join(err, list.Remove(ctx, booked))
}

// commitBatches leaves a conflict to the next round.
func (s *Keeper) commitBatches(ctx context.Context, c *settings.Settings, l *ledger) error {
	m, err := s.Settings.Merchant(ctx, l.id)
	slices.SortStableFunc(l.entries, func(a, b entry) int { return cmp.Compare(a.AtMS, b.AtMS) })
	err = cmp.Or(err, s.checkUnbooked(ctx, l))
	for err == nil && len(l.entries) > 0 {
		before := l.entries
		if err = s.Store.Commit(ctx, s.nextBatch(c, m, l)...); err == nil && s.Booked != nil {
			s.Booked(messagesOf(before[:len(before)-len(l.entries)]))
		}
	}
	if err != nil && !errors.Is(err, store.ErrConflict) {
		return fmt.Errorf("merchant %q: %w", l.name, err)
	}
	return nil
}

func messagesOf(entries []entry) (all []messages.Message) {
	for _, e := range entries {
		all = append(all, e.Message)
	}
	return all
}

// checkUnbooked guards step 3 against rows that were deleted outside the service. An entry is not booked before it exists,
// so only the rows since the oldest entry are counted, with a minute for clocks that differ.
// The entries are then looked up again, because a repair may have restored the rows after the first lookup.
func (s *Keeper) checkUnbooked(ctx context.Context, l *ledger) error {
	if err := s.Store.CheckBooked(ctx, l.id, l.booked, l.entries[0].AtMS-time.Minute.Milliseconds()); err != nil {
		return err
	}
	ids := make([]string, len(l.entries))
	for i, e := range l.entries {
		ids[i] = e.ID
	}
	found, err := s.Store.Booked(ctx, ids)
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return found[e.ID] != "" })
	return err
}

// nextBatch takes as many entries off the ledger as fit in one transaction, and returns its changes.
func (s *Keeper) nextBatch(c *settings.Settings, m *settings.Merchant, l *ledger) []store.Change {
	l.batches++
	n := min(len(l.entries), batchEntries)
	changes := s.batchChanges(c, m, l, n)
	for size := s.Store.Size(changes...); size > store.MaxBytes; size = s.Store.Size(changes...) {
		if n == 1 { // Only the articles can make one message this large.
			l.entries[0].Items = nil
			l.entries[0].ItemsOmitted = true
			changes = s.batchChanges(c, m, l, n)
			break
		}
		n = max(1, n*store.MaxBytes/size)
		changes = s.batchChanges(c, m, l, n)
	}
	l.entries, l.afterOlder = l.entries[n:], nil
	l.booked += int64(n)
	l.account.Record = *changes[0].Write
	return changes
}

// batchChanges writes the book, a batch of the ledger's first n entries, and its deliveries.
func (s *Keeper) batchChanges(c *settings.Settings, m *settings.Merchant, l *ledger, n int) []store.Change {
	b := Batch{Before: l.booked, Messages: messagesOf(l.entries[:n]), Days: daysOf(l.entries[:n])}
	head := s.Store.Write(store.BookAccount(l.id), l.account, l.head)
	posting := accounting.Counters{counterBatches: 1, counterTracked: 1, counterEntries: int64(n)}
	posting.Add(l.afterOlder, 1)
	b.Manual = map[int]*Manual{}
	for i, e := range l.entries[:n] {
		if e.manual != nil {
			b.Manual[i] = e.manual
		}
		posting.Add(e.posting, 1)
		posting[counterIncome] += e.income
	}
	b.Legs = posting.Legs()
	head.Add = posting
	changes := []store.Change{head, s.Store.Write(store.BatchAccount(l.id, l.batches), store.Account{}, b)}
	for _, d := range messages.NewDeliveries(c, m, l.batches, b.Messages, s.Store.Clock()) {
		changes = append(changes, s.Store.Write(d.Account(l.id), store.Account{}, d))
	}
	return changes
}
