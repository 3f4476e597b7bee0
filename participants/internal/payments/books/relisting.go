package books

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jobs"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file makes a lost or altered outbox row harmless. It derives the items again from the accounts that were posted to, which drift
// scans verify, and lists those that are neither listed nor booked.
//
// Each outbox has a position, which never passes an unbooked entry. A row can therefore be lost at any time before its booking.
// A settlement derives everything after the position, so it knows each unbooked entry of this region without the outbox.
// A process also remembers which later times it has seen booked, so an entry that stays unbooked does not make it read them again.
//
// Booking never depends on this check, or on its clock. Only if a row is lost, and its posting also took over a minute to commit
// or was compacted while unbooked, does the entry wait until its account is written again.

const (
	// relistAfter is the age at which a posting has committed, whatever its process's clock says. It is normally booked by then.
	relistAfter = time.Minute
	relistEvery = 10 * time.Second
	// relistRest is how many times as long as a page took the background check rests, while more pages follow.
	relistRest = 10
	// A settlement waits for its entries to be booked. The wait is longer than the home's longest pause.
	bookingWait = maxBookingPause + 5*time.Second
	bookingPoll = 250 * time.Millisecond
)

// unbookedItem is an item that this region has derived, and has not found booked.
type unbookedItem struct {
	outbox.Item
	list Outbox
}

// positionKey names an outbox's row in gateway_verified. No merchant's id has a space.
func positionKey(n int) string { return fmt.Sprint("relisted ", n) }

// committedMS is the time before which every posting has committed. Postings have the real time, not that of the store.
func (s *Keeper) committedMS() int64 {
	return time.Now().Add(-cmp.Or(s.Shortened.RelistAfter, relistAfter)).UnixMilli()
}

// RelistOnce is the background check. It returns the pause before the next.
func (s *Keeper) RelistOnce(ctx context.Context) (time.Duration, error) {
	sinceMS, ok, err := s.Since(ctx)
	if !ok {
		return relistEvery, err
	}
	if err := s.CheckStores(ctx); err != nil {
		return relistEvery, storecheck.UnlessUnconfirmed(err)
	}
	_, err = s.relist(ctx, sinceMS, s.committedMS(), relistRest)
	return relistEvery, err
}

// relist checks the postings before a time, and returns their unbooked items.
func (s *Keeper) relist(ctx context.Context, sinceMS int64, beforeMS int64, rest time.Duration) (open []unbookedItem, _ error) {
	n := 0
	err := s.Outboxes(func(list Outbox) error {
		n++
		items, err := s.relistFrom(ctx, sinceMS, list, positionKey(n), beforeMS, rest)
		for _, item := range items {
			open = append(open, unbookedItem{item, list})
		}
		return err
	})
	return open, err
}

func (s *Keeper) relistFrom(ctx context.Context, sinceMS int64, list Outbox, key string, beforeMS int64, rest time.Duration) (open []outbox.Item, _ error) {
	positions, err := s.Store.Verified(ctx, []string{key})
	if err != nil {
		return nil, err
	}
	position, committed := positions[key], s.committedMS()
	if position > time.Now().UnixMilli() { // It was altered, or written with a wrong clock.
		position = 0
	}
	var kept spans
	for todo := s.spansToCheck(key).from(position); len(todo) > 0 && todo[0].fromMS < beforeMS; {
		began, first := time.Now(), todo[0]
		page, err := list.Derive(ctx, first.fromMS, min(first.beforeMS, beforeMS))
		if err != nil {
			return nil, err
		}
		unbooked, err := s.restoreRows(ctx, sinceMS, list, page.Items)
		if err != nil {
			return nil, err
		}
		open = append(open, unbooked...)
		checked := span{first.fromMS, page.NextMS}
		if len(unbooked) == 0 && !page.Incomplete {
			checked.fromMS = max(checked.fromMS, committed)
		}
		kept, todo = kept.with(checked), todo.from(page.NextMS)
		left := slices.Concat(kept, todo)
		s.unchecked.Store(key, left)
		if left[0].fromMS != position {
			position = left[0].fromMS
			if err := s.Store.SetVerified(ctx, map[string]int64{key: position}); err != nil {
				return nil, err
			}
		}
		if len(todo) > 0 && todo[0].fromMS < beforeMS {
			jobs.Progress(ctx)
			if err := delay.Sleep(ctx, rest*time.Since(began)); err != nil {
				return nil, err
			}
		}
	}
	return open, nil
}

// spansToCheck returns the times of the postings that this process has not seen booked. Concurrent checks may replace each other's
// result, which only repeats work.
func (s *Keeper) spansToCheck(key string) spans {
	stored, _ := s.unchecked.Load(key)
	if left, known := stored.(spans); known {
		return left
	}
	return spans{{0, math.MaxInt64}}
}

type span struct{ fromMS, beforeMS int64 }

// spans are sorted and do not overlap.
type spans []span

// from returns the parts from a time on.
func (all spans) from(ms int64) (later spans) {
	for _, s := range all {
		later = later.with(span{max(s.fromMS, ms), s.beforeMS})
	}
	return later
}

// with appends a later span, unless it is empty.
func (all spans) with(s span) spans {
	if s.fromMS >= s.beforeMS {
		return all
	}
	return append(all, s)
}

// restoreRows returns the unbooked items, and lists those that have no row.
func (s *Keeper) restoreRows(ctx context.Context, sinceMS int64, list Outbox, items []outbox.Item) ([]outbox.Item, error) {
	open, err := s.withoutBooked(ctx, slices.DeleteFunc(items, func(item outbox.Item) bool { return item.AtMS < sinceMS }))
	if err != nil || len(open) == 0 {
		return nil, err
	}
	lost, err := list.Unlisted(ctx, open, sinceMS)
	if err == nil { // A row is removed only after its booking, so one that was removed meanwhile is found now.
		lost, err = s.withoutBooked(ctx, lost)
	}
	if err != nil || len(lost) == 0 {
		return open, err
	}
	batched, err := s.batchedSince(ctx, lost)
	if err != nil {
		return nil, err
	}
	isBatched := func(item outbox.Item) bool { return batched[item.ID] }
	if lost = slices.DeleteFunc(lost, isBatched); len(lost) > 0 {
		s.Log.Warn("outbox rows were lost or altered outside the service; listing them again", "rows", len(lost), "first", lost[0].ID, "account", lost[0].Account)
		err = list.Replace(ctx, lost)
	}
	return slices.DeleteFunc(open, isBatched), err
}

func (s *Keeper) withoutBooked(ctx context.Context, items []outbox.Item) ([]outbox.Item, error) {
	ids := make([]string, len(items))
	for i, item := range items {
		ids[i] = item.ID
	}
	found, err := s.Store.Booked(ctx, ids)
	return slices.DeleteFunc(items, func(item outbox.Item) bool { return found[item.ID] != "" }), err
}

// batchedSince returns the ids in the batches that may have booked some items. An item also looks lost if the id in its row of
// gateway_booked was altered, and listing it would then book it twice.
func (s *Keeper) batchedSince(ctx context.Context, items []outbox.Item) (map[string]bool, error) {
	sinceMS, wanted, batched := int64(math.MaxInt64), map[string]bool{}, map[string]bool{}
	for _, item := range items {
		wanted[item.ID] = true
		if sinceMS = min(sinceMS, item.AtMS-relistAfter.Milliseconds()); item.AtMS == outbox.Always {
			sinceMS = 0
		}
	}
	err := s.Store.Scan(ctx, "kind = ? AND updated_ms >= ?", []any{store.KindBatch, sinceMS}, func(account string, a store.Account) error {
		ids, _ := Index{}.Booked(account, a.Record)
		for _, id := range ids {
			if wanted[id] {
				batched[id] = true
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("look for %d entries in the batches: %w", len(items), err)
	}
	return batched, nil
}

// bookCycle books what belongs to a cycle, and returns by merchant the entries that are still unbooked after a time.
// Another region's merchants are booked there, so it waits for their batches. An entry that is not durable belongs to a later cycle.
func (s *Keeper) bookCycle(ctx context.Context, c *settings.Settings, in SettlementRequest) (map[string][]string, error) {
	sinceMS, ok, err := s.Since(ctx)
	if !ok {
		return nil, err
	}
	open, err := s.relist(ctx, sinceMS, math.MaxInt64, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: look for unbooked payments: %w", store.ErrUnavailable, err)
	}
	if err := s.dateItems(ctx, open); err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	due, err := s.dueItems(ctx, slices.DeleteFunc(open, func(item unbookedItem) bool {
		if item.Merchant == accounting.PlatformName { // No payout depends on it.
			return true
		}
		return item.AtMS != outbox.Always && c.Day(time.UnixMilli(item.AtMS)) > in.Cycle || in.Merchant != "" && settings.MerchantID(item.Merchant) != in.Merchant
	}))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	if _, err := s.BookOnce(ctx); err != nil {
		s.Log.Warn("some payments could not be booked before a settlement", "err", err)
	}
	for deadline := time.Now().Add(cmp.Or(s.Shortened.BookingWait, bookingWait)); ; {
		if due, err = s.withoutBooked(ctx, due); err != nil {
			return nil, err
		}
		if len(due) == 0 || in.AcceptDoubt || time.Now().After(deadline) {
			break
		}
		if err := delay.Sleep(ctx, bookingPoll); err != nil {
			return nil, err
		}
	}
	unbooked, listed := map[string][]string{}, map[string]bool{}
	for _, item := range due {
		if id := settings.MerchantID(item.Merchant); !listed[item.ID] { // An order can be on several pages.
			unbooked[id] = append(unbooked[id], item.ID)
		}
		listed[item.ID] = true
	}
	return unbooked, nil
}

// dateItems gives channel payments their own times instead of outbox.Always, so that a later cycle's are not awaited.
func (s *Keeper) dateItems(ctx context.Context, open []unbookedItem) error {
	var accounts []string
	for _, item := range open {
		if item.list == s.ChannelOutbox && item.AtMS == outbox.Always {
			accounts = append(accounts, item.Account)
		}
	}
	documents, err := s.Store.LocalAll(ctx, accounts)
	if err != nil {
		return fmt.Errorf("read %d unbooked payments: %w", len(accounts), err)
	}
	times := map[string]int64{}
	for account, document := range documents {
		_, _, movements, err := s.Movements(document.State)
		if err != nil {
			return fmt.Errorf("read %s: %w", account, err)
		}
		for _, m := range movements {
			times[m.ID] = m.AtMS
		}
	}
	for i, item := range open {
		open[i].AtMS = cmp.Or(times[item.ID], item.AtMS)
	}
	return nil
}

// dueItems leaves out the balance payments and refunds that are not durable.
func (s *Keeper) dueItems(ctx context.Context, open []unbookedItem) (due []outbox.Item, _ error) {
	byList := map[Outbox][]outbox.Item{}
	for _, item := range open {
		byList[item.list] = append(byList[item.list], item.Item)
	}
	for list, items := range byList {
		if list == s.ChannelOutbox {
			due = append(due, items...)
			continue
		}
		durable, err := s.Balances.DurableEntries(ctx, items)
		if err != nil {
			return nil, err
		}
		for _, e := range durable {
			due = append(due, outbox.Item{Merchant: e.Merchant, ID: e.ID})
		}
	}
	return due, nil
}
