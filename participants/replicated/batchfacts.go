package replicated

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

// This file reads the facts that a batch's inquiries need, with one statement for many accounts. After a failover nearly every call
// needs some. Calls change a record and its entries together, so the facts stay true while the batch runs.

// openInquiries gives each try and posting its inquiry, and defers those that must wait for a background read.
func (b *batch) openInquiries(ctx context.Context, tasks []*task) error {
	var all []*inquiry
	var cancels []entry
	for _, t := range tasks {
		if t.result != nil || b.failures[t.want.Account] != nil {
			continue
		}
		if t.Op == barrier.OpCancel {
			cancels = append(cancels, t.want)
			continue
		}
		t.inquiry = b.accounts[t.want.Account].inquire(t.delivery, t.Call.Call, t.want)
		t.inquiry.facts.HasOutcome = b.wasReplaced(t.Call.Call, t.want.key())
		all = append(all, t.inquiry)
	}
	if err := b.readFacts(ctx, all, b.accountsWithoutEntry(cancels)); err != nil {
		return err
	}
	for _, t := range tasks {
		if t.inquiry == nil || t.Restore {
			continue
		}
		t.result = t.inquiry.deferral
		if err := b.accountOf(t.inquiry).followPostings(ctx); err != nil {
			return err
		}
	}
	return nil
}

// readFacts must precede the batch's changes, and returnSets must follow it. It also checks the holds of the accounts in cancelling.
func (b *batch) readFacts(ctx context.Context, all []*inquiry, cancelling []string) error {
	if err := b.readHolds(ctx, all, cancelling); err != nil {
		return err
	}
	for _, q := range b.needing(all, repeat.NeedMemory) {
		set, err := b.accountOf(q).currentSet(ctx)
		if err != nil {
			return err
		}
		q.facts.Memory = set.recall(q.facts.Fingerprint)
	}
	for _, q := range b.needing(all, repeat.NeedHome) {
		if err := b.accountOf(q).readHome(ctx, q); err != nil {
			return err
		}
	}
	var small []string
	for _, q := range b.needing(all, repeat.NeedHistory, repeat.NeedFreshHistory) {
		if q.facts.IsSmall {
			small = append(small, q.want.Account)
		}
	}
	if err := b.readSmallHistories(ctx, small); err != nil {
		return err
	}
	large := map[string][]*inquiry{}
	for _, q := range b.needing(all, repeat.NeedHistory) {
		large[q.want.Account] = append(large[q.want.Account], q)
	}
	for id, asking := range large {
		if err := b.accounts[id].readLargeHistory(ctx, asking); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) accountOf(q *inquiry) *account { return b.accounts[q.want.Account] }

// needing returns the inquiries that have one of some verdicts.
func (b *batch) needing(all []*inquiry, needs ...repeat.Verdict) (found []*inquiry) {
	for _, q := range all {
		if slices.Contains(needs, b.accountOf(q).ask(q)) {
			found = append(found, q)
		}
	}
	return found
}

// accountsWithoutEntry returns the usable accounts at which one of some branches has no entry.
func (b *batch) accountsWithoutEntry(branches []entry) []string {
	return accountsOf(slices.DeleteFunc(slices.Clone(branches), func(e entry) bool {
		_, hasEntry := b.entries[e.key()]
		return hasEntry || b.failures[e.Account] != nil
	}))
}

// readHolds answers repeat.NeedLostHold. It sets holdsIntact for those accounts, and for the others that are named.
func (b *batch) readHolds(ctx context.Context, all []*inquiry, others []string) error {
	asking := b.needing(all, repeat.NeedLostHold)
	lost := map[string]repeat.Loss{}
	for _, id := range others {
		lost[id] = repeat.Loss{Sum: b.accounts[id].Pending}
	}
	for _, q := range asking {
		lost[q.want.Account] = repeat.Loss{Sum: b.accountOf(q).Pending}
	}
	if _, err := b.subtractEntries(ctx, pending, lost); err != nil {
		return err
	}
	for id, holds := range lost {
		b.accounts[id].holdsIntact = holds.Sum == 0
	}
	for _, q := range asking {
		q.facts.LostHold = repeat.AnswerOf(lost[q.want.Account].Sum == q.facts.Fingerprint)
	}
	return nil
}

// readLosses adds some accounts to losses. It returns the fingerprints that it has read.
func (b *batch) readLosses(ctx context.Context, ids []string) (map[string][]int64, error) {
	lost := map[string]repeat.Loss{}
	for _, id := range ids {
		lost[id] = b.accounts[id].uncompacted()
	}
	read, err := b.subtractEntries(ctx, posted, lost)
	if err != nil {
		return nil, err
	}
	maps.Copy(b.losses, lost)
	return read, nil
}

func (b *batch) readSmallHistories(ctx context.Context, ids []string) error {
	read, err := b.readLosses(ctx, ids)
	for id, found := range read {
		if a := b.accounts[id]; a.isQuickToRead() {
			a.rememberAll(found)
		}
	}
	return err
}

// readLargeHistory answers repeat.NeedHistory from the cache, or defers the inquiry until a background read has ended.
func (a *account) readLargeHistory(ctx context.Context, asking []*inquiry) error {
	asked := fingerprints{}
	for _, q := range asking {
		asked[q.facts.Fingerprint] = true
	}
	read, err := a.currentRead(ctx, asked)
	if err != nil {
		return err
	}
	for _, q := range asking {
		if !read.covers(q.facts.Fingerprint) {
			q.deferral = a.store.deferUntilRead(a.id)
			continue
		}
		q.facts.History = repeat.History{Source: repeat.Cached, Lost: read.lost}
		a.store.histories.noteAnswer(a.id, read, q.facts.Fingerprint)
	}
	return nil
}

// subtractEntries subtracts the undamaged entries in a state from each account's loss, and returns their fingerprints.
// It skips an account whose sum is 0, which has no such entries.
func (b *batch) subtractEntries(ctx context.Context, state string, lost map[string]repeat.Loss) (map[string][]int64, error) {
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(lost)), func(id string) bool { return lost[id].Sum == 0 })
	query := b.store.selectEntries() + "AND " + b.store.accountState(state) + " AND account " + bulk.Keys
	read := map[string][]int64{}
	err := bulk.Select(ctx, b.tx, b.store.entryTable, query, []any{b.store.name, state}, ids, scanEntries(func(e entry) {
		if rest, isWanted := lost[e.Account]; isWanted && !e.damaged {
			fingerprint := e.fingerprint()
			lost[e.Account] = rest.Without(fingerprint)
			read[e.Account] = append(read[e.Account], fingerprint)
		}
	}))
	if err != nil {
		return nil, fmt.Errorf("read the %s entries of %d accounts: %w", state, len(ids), err)
	}
	return read, nil
}
