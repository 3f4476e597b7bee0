package applier

import (
	"cmp"
	"context"
	"fmt"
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
	tries        int32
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

// park keeps only the oldest events loaded.
func (w *work) park(keep int) {
	keep = min(keep, len(w.window))
	for _, p := range w.window[keep:] {
		parked := parkedEvent{seq: p.seq}
		for _, e := range p.effects {
			if e.done {
				parked.doneBranches |= 1 << e.branch
			}
			parked.tries = max(parked.tries, int32(min(e.tries, persistentAfter)))
		}
		w.parked = append(w.parked, parked)
	}
	w.window = slices.Delete(w.window, keep, len(w.window))
}

// unpark loads the events that were parked first. It loads some even without room, because the loaded ones may wait for them.
func (a *Applier) unpark(ctx context.Context, w *work, limits share) error {
	count := min(len(w.parked), retriesAtOnce, max(limits.loaded-len(w.window), limits.loaded/4, 1))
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
		}
		w.window = append(w.window, p)
	}
	w.parked = w.parked[count:]
	slices.SortFunc(w.window, func(x, y *pending) int { return cmp.Compare(x.seq, y.seq) })
	return nil
}
