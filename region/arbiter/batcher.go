package arbiter

import (
	"context"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// This file lets decisions and open records share etcd transactions. A transaction costs the members far more than one more write in it.

const (
	// underWay bounds the transactions in flight. Up to that, none waits for an earlier one, since the arbiter may be a long round trip away.
	underWay = 16
	// sharedMax bounds the writes of one transaction: three compares at most and two operations each, and 1 MiB together.
	sharedMax      = 40
	sharedBytesMax = 1 << 20

	// burstWait is how long a write waits for others while a transaction is in flight. One batch of tries leads to many decisions.
	burstWait = 2 * time.Millisecond
	// A transaction that is not full follows the previous one after gapPerWrite for each further write in that one, and after at most gapMax.
	// Batches therefore grow from about a thousand writes a second, and a single client never waits.
	gapPerWrite = time.Millisecond
	gapMax      = 12 * time.Millisecond
)

// batcher shares transactions between writes that come together. Their order means nothing: each compares what it writes.
type batcher struct {
	a *Arbiter
	// inFlight has an element for each transaction that is unanswered. filled ends the dispatcher's wait for more writes.
	inFlight, filled chan struct{}

	mu            sync.Mutex
	waiting       []*deciding
	isDispatching bool
	// nextAt is the end of the gap after the last transaction. Only the dispatcher uses it.
	nextAt time.Time
}

func newBatcher(a *Arbiter) *batcher {
	return &batcher{a: a, inFlight: make(chan struct{}, underWay), filled: make(chan struct{}, 1)}
}

type deciding struct {
	ctx  context.Context
	d    write
	done chan decided
}

type decided struct {
	body []byte
	err  error
}

func (b *batcher) do(ctx context.Context, d write) ([]byte, error) {
	w := &deciding{ctx: ctx, d: d, done: make(chan decided, 1)}
	b.mu.Lock()
	b.waiting = append(b.waiting, w)
	if !b.isDispatching {
		b.isDispatching = true
		go b.dispatch()
	}
	if len(b.waiting) >= sharedMax && len(b.filled) == 0 {
		b.filled <- struct{}{}
	}
	b.mu.Unlock()
	select {
	case r := <-w.done:
		return r.body, r.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// dispatch starts transactions until no write waits.
func (b *batcher) dispatch() {
	for hasMore := true; hasMore; {
		b.gather()
		b.inFlight <- struct{}{}
		var batch []*deciding
		batch, hasMore = b.take()
		go func() {
			b.write(batch)
			<-b.inFlight
		}()
	}
}

func (b *batcher) gather() {
	wait := time.Until(b.nextAt)
	if len(b.inFlight) > 0 {
		wait = max(wait, burstWait)
	}
	if wait > 0 {
		select {
		case <-time.After(wait):
		case <-b.filled:
		}
	}
}

// take returns the next transaction's writes. If none is left, the dispatcher must end.
func (b *batcher) take() (batch []*deciding, hasMore bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, size := 0, 0
	for n < len(b.waiting) && n < sharedMax && (n == 0 || size+len(b.waiting[n].d.Body) <= sharedBytesMax) {
		size += len(b.waiting[n].d.Body)
		n++
	}
	batch = slices.Clone(b.waiting[:n])
	b.waiting = slices.Delete(b.waiting, 0, n)
	b.nextAt = time.Now().Add(min(time.Duration(n-1)*gapPerWrite, gapMax))
	switch isFull := len(b.waiting) >= sharedMax; {
	case isFull && len(b.filled) == 0:
		b.filled <- struct{}{}
	case !isFull && len(b.filled) > 0:
		<-b.filled
	}
	b.isDispatching = len(b.waiting) > 0
	return batch, b.isDispatching
}

// write tries all at once; one that cannot be written stands in the way of all, so then each goes by itself.
func (b *batcher) write(batch []*deciding) {
	if len(batch) > 1 && distinct(batch) && b.shared(batch) {
		return
	}
	var wg sync.WaitGroup
	for _, w := range batch {
		wg.Go(func() { b.writeAlone(w) })
	}
	wg.Wait()
}

func (b *batcher) writeAlone(w *deciding) {
	body, err := b.a.unlessDecided(w.ctx, w.d)
	w.done <- decided{body, err}
}

// distinct says that no gid stands twice: etcd takes a key once in a transaction.
func distinct(batch []*deciding) bool {
	seen := map[string]bool{}
	for _, w := range batch {
		if seen[w.d.Gid] {
			return false
		}
		seen[w.d.Gid] = true
	}
	return true
}

func (b *batcher) shared(batch []*deciding) bool {
	var cmps []clientv3.Cmp
	var ops []clientv3.Op
	slots := map[int]Decision{}
	firstOp := make([]int, len(batch))
	for i, w := range batch {
		if first, ok := slots[w.d.Slot]; ok && (first.Epoch != w.d.Epoch || first.Generation != w.d.Generation) {
			return false
		} else if !ok {
			slots[w.d.Slot] = w.d.Decision
			cmps = append(cmps, conditions(w.d.Slot, w.d.Epoch, w.d.Generation)...)
		}
		key := decKey(w.d.Slot, w.d.Gid)
		cmps = append(cmps, clientv3.Compare(clientv3.CreateRevision(key), "=", 0))
		firstOp[i] = len(ops)
		ops = append(ops, w.d.sharedOps()...)
	}
	ctx, cancel := context.WithTimeout(batch[0].ctx, attemptTimeout)
	defer cancel()
	resp, err := b.a.cli.Txn(ctx).If(cmps...).Then(ops...).Commit()
	if err != nil || !resp.Succeeded {
		return false // each by itself finds out, also what this one may have written
	}
	for i, w := range batch {
		if body, err := w.d.result(resp.Responses[firstOp[i]]); err == nil {
			w.done <- decided{body: body}
		} else {
			go b.writeAlone(w)
		}
	}
	return true
}
