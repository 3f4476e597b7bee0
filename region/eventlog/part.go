package eventlog

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// part is one partition. Its loop alone moves heads.
type part struct {
	n      int
	signal chan struct{}

	mu      sync.Mutex
	active  map[int]bool                    // the slots that this process publishes
	heads   map[int]record.Head             // published
	known   map[int]uint64                  // the highest number seen in the journal
	pending map[int]map[uint64]record.Event // told by Appended
	queued  int
	read    map[int]bool   // slots to be read from the journal
	dirty   map[int]bool   // heads that Store does not have
	moved   map[int]bool   // heads that no heartbeat has told
	broken  map[int]string // slots whose next event does not continue the chain
	bounds  map[int]Bound  // the cuts that are known; never forgotten
	skipped map[int]bool   // slots whose saved position is past events that the journal lacks
	// early counts the events that were appended to each slot before this process had started to publish it.
	early map[int]int

	writeErr error // result of the last write to Kafka
}

func newPart(n int) *part {
	return &part{
		n: n, signal: make(chan struct{}, 1), active: map[int]bool{}, heads: map[int]record.Head{}, known: map[int]uint64{},
		pending: map[int]map[uint64]record.Event{}, read: map[int]bool{}, dirty: map[int]bool{}, moved: map[int]bool{},
		broken: map[int]string{}, bounds: map[int]Bound{}, skipped: map[int]bool{}, early: map[int]int{},
	}
}

// release stops publishing a slot. Its position is still saved. The caller has the lock.
func (t *part) release(n int) {
	t.queued -= len(t.pending[n])
	delete(t.pending, n)
	delete(t.active, n)
	delete(t.read, n)
	delete(t.moved, n)
	delete(t.broken, n)
}

func (t *part) wake() {
	select {
	case t.signal <- struct{}{}:
	default:
	}
}

func (t *part) add(events []record.Event) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range events {
		n, seq := e.Slot, e.Head.Seq
		if t.past(&e) {
			continue
		}
		t.known[n] = max(t.known[n], seq) // also while begin looks how far the journal is
		if !t.active[n] {
			t.early[n]++
			continue // whoever publishes it finds them in the journal
		}
		if seq <= t.heads[n].Seq || t.read[n] {
			continue
		}
		if t.queued >= pendingMax {
			t.queued -= len(t.pending[n])
			delete(t.pending, n)
			t.read[n] = true
			continue
		}
		if t.pending[n] == nil {
			t.pending[n] = map[uint64]record.Event{}
		}
		if _, ok := t.pending[n][seq]; !ok {
			t.pending[n][seq] = e
			t.queued++
		}
	}
}

// mustRead has a slot read from the journal: what was taken from there was not published.
func (t *part) mustRead(n int) {
	t.mu.Lock()
	t.read[n] = true
	t.mu.Unlock()
}

// sound gives the events up to the first that does not continue the chain: that one would stop the slot everywhere.
func (t *part) sound(head record.Head, events []record.Event) []record.Event {
	for i := range events {
		e := &events[i]
		if !e.Follows(head) {
			t.mu.Lock()
			t.broken[e.Slot] = fmt.Sprintf("event %d in the journal does not continue the chain", e.Head.Seq)
			t.queued -= len(t.pending[e.Slot])
			delete(t.pending, e.Slot)
			t.mu.Unlock()
			return events[:i]
		}
		head = e.Head
	}
	if len(events) > 0 {
		t.mu.Lock()
		delete(t.broken, events[0].Slot)
		t.mu.Unlock()
	}
	return events
}

// begin releases the slots that another process now publishes. For those that this one has gained, it reads how far they are
// published and how far the journal has them.
func (p *Publisher) begin(ctx context.Context, t *part) error {
	gained := p.reassign(t)
	if len(gained) == 0 {
		return nil
	}
	concernsGained := func(err error) bool {
		return slices.ContainsFunc(gained, func(n int) bool { return slot.ErrorFor(err, n) != nil })
	}
	bounds, err := p.bounds(ctx)
	if concernsGained(err) {
		return err
	}
	heads, err := p.cfg.Load(ctx) // after the cuts were read: it is of a time after them
	if concernsGained(err) {
		return err
	}
	published := map[int]record.Head{}
	for _, h := range heads {
		published[h.Slot] = h.Head
	}
	t.mu.Lock()
	for _, n := range gained {
		delete(t.known, n)
		delete(t.dirty, n)
	}
	for _, b := range bounds {
		if slices.Contains(gained, b.Slot) && t.bounds[b.Slot].Epoch < b.Epoch {
			t.bounds[b.Slot] = b
		}
	}
	t.mu.Unlock()
	for _, n := range gained {
		tail, err := p.tail(ctx, t, n, published[n].Seq)
		if err != nil {
			return err
		}
		t.mu.Lock()
		t.heads[n], t.known[n], t.read[n] = published[n], max(t.known[n], tail), true
		t.mu.Unlock()
	}
	t.mu.Lock()
	for _, n := range gained {
		if b, cut := t.bounds[n]; cut && !slices.Contains(bounds, b) { // It was cut while the journal was read.
			t.rewind(b)
		}
		t.active[n] = true
		delete(t.early, n)
	}
	t.mu.Unlock()
	p.searchOften() // The previous holder may still be appending.
	return nil
}

// Starting returns the slots that this process has gained and whose positions it has not read yet. Heads and Behind do not cover them.
func (p *Publisher) Starting() (slots []int) {
	for _, t := range p.parts {
		t.mu.Lock()
		for n := t.n; n < slot.Count; n += len(p.parts) {
			if p.cfg.Publishes(n) && !t.active[n] {
				slots = append(slots, n)
			}
		}
		t.mu.Unlock()
	}
	return slots
}

// AwaitingStart counts the events that this process has appended to its Starting slots.
func (p *Publisher) AwaitingStart() (events int) {
	for _, t := range p.parts {
		t.mu.Lock()
		for n, appended := range t.early {
			if p.cfg.Publishes(n) {
				events += appended
			}
		}
		t.mu.Unlock()
	}
	return events
}

// reassign releases a partition's slots that are no longer this process's, and returns those that it has yet to start.
func (p *Publisher) reassign(t *part) (gained []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for n := t.n; n < slot.Count; n += len(p.parts) {
		if t.skipped[n] {
			delete(t.skipped, n)
			t.release(n)
		}
		switch mine := p.cfg.Publishes(n); {
		case mine && !t.active[n] && p.cfg.Readable(n):
			gained = append(gained, n)
		case !mine && t.active[n]:
			t.release(n)
		case !mine:
			delete(t.early, n)
		}
	}
	if len(t.active) == 0 {
		t.writeErr = nil
	}
	return gained
}

// tail finds the last event of a slot in the journal by a few looks, however many there are after from: the chain has no
// gaps, but for what is being appended right now.
func (p *Publisher) tail(ctx context.Context, t *part, n int, from uint64) (uint64, error) {
	var err error
	has := func(seq uint64) bool {
		var list []record.Event
		if err == nil {
			list, err = p.cfg.Source.EventsAfter(ctx, p.cfg.Index, n, seq-1, 1)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		return err == nil && len(list) == 1 && !t.past(&list[0])
	}
	last, stride := from, uint64(1)
	for has(last + stride) {
		last += stride
		stride *= 2
	}
	for stride /= 2; stride > 0; stride /= 2 {
		if has(last + stride) {
			last += stride
		}
	}
	return last, err
}
