package books

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file reads the entries around a settlement from this region's database, and gives them to a selection.
// It reads the cycle and about a day before it, however long the merchant's history is.

const (
	entriesPerRead = 1000
	batchesPerRead = 20
	// replicaWait is how long a request waits for a new settlement to reach this region.
	replicaWait = 2 * time.Second
	// earliestZone is the largest offset from UTC. The zone may have changed since a settlement.
	earliestZone = 14 * time.Hour
	// timeSlack covers the postings whose times are estimated.
	timeSlack = 4 * time.Hour
)

// itemizer lists one settlement's entries.
type itemizer struct {
	*Keeper
	merchant      string
	st            *Settlement
	own, previous cut
	zone          *settings.Settings
	// fromMS precedes every entry that the previous settlement has left open. lastBatch is the last that can have one of this.
	fromMS, lastBatch int64
	// omitsMark leaves out the ByteOrderMark.
	omitsMark bool
}

// itemize fails if this region cannot list the entries yet.
func (s *Keeper) itemize(ctx context.Context, merchant string, st *Settlement) (*itemizer, error) {
	own, err := s.awaitCut(ctx, merchant, st.Cycle)
	if err != nil {
		return nil, err
	}
	return s.itemizeUntil(ctx, merchant, st, own)
}

func (s *Keeper) itemizeUntil(ctx context.Context, merchant string, st *Settlement, own cut) (_ *itemizer, err error) {
	it := &itemizer{Keeper: s, merchant: merchant, st: st, own: own}
	if it.zone, err = s.Settings.Current(ctx); err != nil {
		return nil, err
	}
	if st.Previous != "" {
		if it.previous, err = s.awaitCut(ctx, merchant, st.Previous); err != nil {
			return nil, err
		}
		day, err := time.Parse(time.DateOnly, st.Previous)
		if err != nil {
			return nil, fmt.Errorf("the previous cycle of settlement %s: %w", st.ID, err)
		}
		it.fromMS = min(it.previous.atMS, day.AddDate(0, 0, 1).Add(-earliestZone).UnixMilli()) - timeSlack.Milliseconds()
	}
	if it.lastBatch = it.own.batches; !it.own.counted {
		if it.lastBatch, err = s.lastBatchUntil(ctx, merchant, it.own.atMS+commitMarginMS); err != nil {
			return nil, err
		}
	}
	_, _, err = listing.Page(ctx, it.channelQuery(), listing.Range{}, 1)
	return it, err
}

// awaitCut waits until this region has a settlement. Its entries are older, and in the same slot.
func (s *Keeper) awaitCut(ctx context.Context, merchant, cycle string) (cut, error) {
	for deadline := time.Now().Add(replicaWait); ; {
		a, _, err := s.Store.Local(ctx, store.SettlementAccount(merchant, cycle))
		if err != nil {
			return cut{}, err
		}
		st, err := store.Decode[*Settlement](a)
		switch {
		case err != nil:
			return cut{}, err
		case st != nil && a.Writes >= a.Version:
			return cutOf(st, a), nil
		case time.Now().After(deadline):
			return cut{}, fmt.Errorf("%w: the settlement of %s has not reached this region yet", store.ErrUnavailable, cycle)
		}
		if err := delay.Sleep(ctx, bookingPoll/5); err != nil {
			return cut{}, err
		}
	}
}

// lastBatchUntil returns the number of a merchant's batches that were written until a time.
func (s *Keeper) lastBatchUntil(ctx context.Context, merchant string, untilMS int64) (int64, error) {
	book, _, err := s.Store.Local(ctx, store.BookAccount(merchant))
	low, high := int64(0), book.Counters[counterBatches]
	for err == nil && low < high {
		var batch store.Account
		middle := (low + high + 1) / 2
		if batch, _, err = s.Store.Local(ctx, store.BatchAccount(merchant, middle)); batch.Version > 0 && batch.CreatedMS <= untilMS {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low, err
}

// each visits the entries: those from balances, those from channels, and then any difference. They add up to the statement's lines.
func (it *itemizer) each(ctx context.Context, visit func(accounting.Entry) error) error {
	chosen := newSelection(it.st, it.own, it.previous, it.zone)
	offer := func(e candidate) error {
		if chosen.offer(e) {
			return visit(e.Entry)
		}
		return nil
	}
	if err := it.eachFromBalances(ctx, offer); err != nil {
		return err
	}
	if err := it.eachFromChannels(ctx, offer); err != nil {
		return err
	}
	for _, e := range chosen.finish() {
		if e.Type == typeDifference {
			it.Log.Warn("a statement's entries do not explain one of its lines", "settlement", it.st.ID, "channel", e.Line.Channel, "net", e.Line.Net, "currency", e.Line.SettlementCurrency)
		}
		if err := visit(e); err != nil {
			return err
		}
	}
	return nil
}

func (it *itemizer) eachFromBalances(ctx context.Context, offer func(candidate) error) error {
	for last := it.lastBatch; last > 0; last -= batchesPerRead {
		var accounts []string
		for n := last; n > max(0, last-batchesPerRead); n-- {
			accounts = append(accounts, store.BatchAccount(it.merchant, n))
		}
		found, err := it.Store.LocalAll(ctx, accounts)
		if err != nil {
			return fmt.Errorf("read %d batches: %w", len(accounts), err)
		}
		for i, account := range accounts {
			stored := found[account].State
			b, err := store.Decode[Batch](stored)
			switch err := cmp.Or(found[account].Err, err); {
			case err != nil:
				return fmt.Errorf("read %s: %w", account, err)
			case stored.Version == 0:
				return fmt.Errorf("%w: %s has not reached this region yet", store.ErrUnavailable, account)
			case stored.CreatedMS < it.fromMS:
				return nil
			}
			for _, e := range slices.Backward(b.Entries(stored.CreatedMS)) {
				if e.Line.Channel == "" { // A top-up's adjustment is on no statement.
					continue
				}
				if err := offer(candidate{e, last - int64(i)}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (it *itemizer) channelQuery() []listing.Query {
	return []listing.Query{{Index: it.Listing, Classes: []listing.Class{listing.Posted}, Merchant: it.merchant}}
}

func (it *itemizer) eachFromChannels(ctx context.Context, offer func(candidate) error) error {
	in := listing.Range{FromMS: it.fromMS, Below: listing.Position{AtMS: it.own.atMS + timeSlack.Milliseconds()}}
	for {
		items, more, err := listing.Page(ctx, it.channelQuery(), in, entriesPerRead)
		if err != nil {
			return err
		}
		var ids []string
		for _, item := range items {
			if it.own.needsBatch(*item.Entry) || it.previous.needsBatch(*item.Entry) {
				ids = append(ids, item.Entry.ID)
			}
		}
		batches, err := it.Store.Booked(ctx, ids)
		if err != nil {
			return err
		}
		for _, item := range items {
			_, name, _ := store.Split(batches[item.Entry.ID])
			batch, _ := strconv.ParseInt(name, 10, 64) // It is 0 for an unbooked entry.
			if err := offer(candidate{*item.Entry, batch}); err != nil {
				return err
			}
		}
		if !more {
			return nil
		}
		in.Below = items[len(items)-1].Position()
	}
}
