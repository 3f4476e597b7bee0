package applier

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
)

// This file bounds the memory of a backlog. The chains that are behind divide one budget between them.
//
// A failing event that finds no room is parked: its record is dropped, and read from the journal for its next attempt.
// The chain's position stays before its oldest parked event, so the journal keeps that record, and a restart applies it.

const (
	// loadedEvents is the number of new events that all chains read in one round. Half as many failing ones stay loaded.
	loadedEvents = 8192
	// parkedEvents bounds the parked events of all chains. A chain that has its share reads no further.
	parkedEvents = 2 << 20
)

// share has one chain's limits, in events.
type share struct{ read, loaded, waiting int }

func shareAmong(chains int) share {
	chains = max(chains, 1)
	part := max(loadedEvents/chains, 4)
	return share{read: min(part, windowEvents), loaded: part / 2, waiting: min(parkedEvents/chains, windowMax)}
}

// parkedEvent is a failing event without its record.
type parkedEvent struct {
	seq uint64
	// doneBranches has a bit for each of the first 32 branches that is applied. The others are repeated, which is safe.
	doneBranches uint32
	tries        uint16
	group        accountGroup
}

// accountGroup is a hash of the accounts at which an event fails. A collision only delays an event.
type accountGroup uint16

func (a *Applier) groupOf(p *pending) accountGroup {
	var sum uint32
	for _, e := range p.effects {
		if b := &e.tx.State.Branches[e.branch]; !e.done {
			sum += crc32.ChecksumIEEE([]byte(b.Confirm + a.cfg.Table().Account(b.Confirm, b.Account, b.Payload)))
		}
	}
	return accountGroup(sum)
}

// preferring moves up to limit of the elements that prefer selects to the front. It keeps the order otherwise.
func preferring[T any](all []T, limit int, prefer func(T) bool) []T {
	var first []T
	rest := slices.DeleteFunc(all, func(element T) bool {
		if len(first) >= limit || !prefer(element) {
			return false
		}
		first = append(first, element)
		return true
	})
	return slices.Insert(rest, 0, first...)
}

func (w *work) sortWindow() {
	slices.SortFunc(w.window, func(x, y *pending) int { return cmp.Compare(x.seq, y.seq) })
}

// applied returns the event up to which the chain is complete.
func (w *work) applied() uint64 {
	seq := w.read
	if len(w.window) > 0 {
		seq = w.window[0].seq - 1
	}
	for _, p := range w.parked {
		seq = min(seq, p.seq-1)
	}
	return seq
}

// park keeps the oldest event of each account loaded, so that one account hides no other from Failures, and then the oldest of the rest.
func (a *Applier) park(w *work, keep int) {
	if len(w.window) <= keep {
		return
	}
	seen := map[accountGroup]int{}
	w.window = preferring(w.window, keep, func(p *pending) bool {
		group := a.groupOf(p)
		seen[group]++
		return seen[group] == 1
	})
	for _, p := range w.window[keep:] {
		parked := parkedEvent{seq: p.seq, group: a.groupOf(p)}
		for _, e := range p.effects {
			if e.done {
				parked.doneBranches |= 1 << e.branch
			}
			parked.tries = max(parked.tries, uint16(min(e.tries, persistentAfter)))
		}
		w.parked = append(w.parked, parked)
	}
	w.window = slices.Delete(w.window, keep, len(w.window))
	w.sortWindow()
}

// unpark loads the events that were parked first. It loads some even without room, because the loaded ones may wait for them.
// Half of them may be later events of accounts that are not failing now.
func (a *Applier) unpark(ctx context.Context, w *work, limits share) error {
	count := min(len(w.parked), retriesAtOnce, max(limits.loaded-len(w.window), limits.loaded/4, 2))
	if count == 0 {
		return nil
	}
	isFailing := map[accountGroup]bool{}
	for _, p := range w.window {
		isFailing[a.groupOf(p)] = true
	}
	w.parked = preferring(w.parked, count/2, func(p parkedEvent) bool { return !isFailing[p.group] })
	for _, parked := range w.parked[:count] {
		events, err := a.fromJournal(ctx, w.at, parked.seq-1, 1)
		if err != nil {
			return fmt.Errorf("read event %d again: %w", parked.seq, err)
		}
		if len(events) == 0 {
			return fmt.Errorf("event %d is no longer in the journal", parked.seq)
		}
		p, err := a.effectsOf(ctx, w.at, &events[0], false)
		if err != nil {
			return err
		}
		for _, e := range p.effects {
			e.done = parked.doneBranches&(1<<e.branch) != 0
			e.tries = int(parked.tries)
			e.wasParked = true
		}
		w.window = append(w.window, p)
	}
	w.parked = w.parked[count:]
	w.sortWindow()
	return nil
}
