package eventlog

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the publisher's periodic work on the journal.
//
// A slot's holder publishes it, and so has its events in memory. The journal has other events only around a change of holder, or
// after a repair. The search for them is frequent then, and rare otherwise.

const (
	// saveEvery is how often the published positions are saved outside a frequent search.
	saveEvery = time.Second
	// rareSearch is the longest time between two searches.
	rareSearch = 5 * time.Second
	// searchFor is how long the search stays frequent after a reason for it.
	searchFor = 3 * time.Second
)

// searchOften makes the search run at the interval PublisherConfig.Poll for a while.
func (p *Publisher) searchOften() {
	p.searchUntil.Store(time.Now().Add(searchFor).UnixMilli())
	select {
	case p.searchBegun <- struct{}{}:
	default:
	}
}

func (p *Publisher) searchesOften() bool { return time.Now().UnixMilli() < p.searchUntil.Load() }

// poll saves the published positions, and searches for events and cuts that other processes have written.
func (p *Publisher) poll(ctx context.Context) {
	var cutsRead, searched time.Time
	var behind map[int]uint64
	var took time.Duration
	for p.awaitPoll(ctx, took) {
		if err := p.store(ctx); err != nil {
			p.cfg.Log.Warn("could not save the published positions; retrying", "err", err)
			if !slot.IsPartial(err) {
				continue
			}
		}
		if now := time.Now().Truncate(boundsEvery); !now.Equal(cutsRead) {
			cutsRead = now
			bounds, err := p.bounds(ctx)
			if err != nil {
				p.cfg.Log.Warn("could not read the journal's cuts; retrying", "err", err)
			}
			for _, b := range bounds {
				p.Back(b)
			}
		}
		var stalled bool
		behind, stalled = p.stalledSince(behind)
		if p.cfg.Unread == nil || !stalled && !p.searchesOften() && time.Since(searched) < p.searchLimit {
			continue
		}
		searched = time.Now()
		if err := p.search(ctx); err != nil {
			p.cfg.Log.Warn("could not search the journal for unpublished events; retrying", "err", err)
			p.searchOften()
		}
		took = time.Since(searched)
	}
}

// awaitPoll waits for the next round, and returns false if ctx has ended. took is the duration of the last search.
func (p *Publisher) awaitPoll(ctx context.Context, took time.Duration) bool {
	if p.searchLimit == 0 || p.searchesOften() {
		delay.Wait(ctx, pollInterval(p.cfg.Poll, took))
		return ctx.Err() == nil
	}
	select {
	case <-time.After(clock.UntilTick(saveEvery)):
	case <-p.searchBegun:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// pollInterval keeps the search for unpublished events to a fiftieth of the time. Its cost does not depend on what it finds.
func pollInterval(configured, took time.Duration) time.Duration {
	return max(configured, min(50*took, time.Second))
}

// stalledSince returns the positions of the slots that are behind, and whether one of them was at the same position before.
func (p *Publisher) stalledSince(before map[int]uint64) (behind map[int]uint64, stalled bool) {
	behind = map[int]uint64{}
	for _, h := range p.Behind() {
		behind[h.Slot] = h.Head.Seq
		if seq, ok := before[h.Slot]; ok && seq == h.Head.Seq {
			stalled = true
		}
	}
	return behind, stalled
}

// search has the slots read from the journal whose next event is there and not in memory.
func (p *Publisher) search(ctx context.Context) error {
	slots, err := p.cfg.Unread(ctx)
	if slot.UnlessPartial(err) != nil {
		return fmt.Errorf("list the slots with unpublished events: %w", err)
	}
	// A slot's previous holder may have published past this process. Those events must still reach this region's replicas.
	saved, err := p.cfg.Load(ctx)
	if slot.UnlessPartial(err) != nil {
		return fmt.Errorf("read the published positions: %w", err)
	}
	for _, h := range saved {
		t := p.parts[h.Slot%len(p.parts)]
		t.mu.Lock()
		isActive, at := t.active[h.Slot], t.heads[h.Slot].Seq
		t.mu.Unlock()
		if !isActive || h.Head.Seq <= at {
			continue
		}
		slots = append(slots, h.Slot)
		if next, err := p.cfg.Source.EventsAfter(ctx, p.cfg.Index, h.Slot, at, 1); len(next) == 0 { // A seed has skipped it.
			p.cfg.Log.Debug("publishing continues at the saved position", "slot", h.Slot, "err", err)
			t.mu.Lock()
			t.skipped[h.Slot] = true
			t.mu.Unlock()
		}
	}
	for _, n := range slots {
		t := p.parts[n%len(p.parts)]
		t.mu.Lock()
		if _, inMemory := t.pending[n][t.heads[n].Seq+1]; t.active[n] && !inMemory {
			t.read[n] = true
		}
		t.mu.Unlock()
		t.wake()
	}
	return nil
}
