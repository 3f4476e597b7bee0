package journal

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Merged is a Journal that sends concurrent reads in one statement, so that work on hundreds of slots leaves connections free.
// Callers must not change the results. If a shared statement fails, each read is repeated alone, so damage affects only its own slot.
type Merged struct {
	*Journal
	spans        batching.Merger[spanEvents]
	transactions batching.Merger[*record.Tx]
}

const mergedTimeout = 30 * time.Second

// Merged returns a new view of the journal.
func (j *Journal) Merged() *Merged {
	return &Merged{
		Journal:      j,
		spans:        batching.Merger[spanEvents]{Fetch: j.spansByKey, Timeout: mergedTimeout},
		transactions: batching.Merger[*record.Tx]{Fetch: j.GetAll, Timeout: mergedTimeout},
	}
}

func (s Span) key() string { return fmt.Sprint(s.Origin, s.Slot, s.After, s.Last) }

func (j *Journal) spansByKey(ctx context.Context, keys []string) (map[string]spanEvents, error) {
	spans := make([]Span, len(keys))
	for i, key := range keys {
		s := &spans[i]
		if _, err := fmt.Sscan(key, &s.Origin, &s.Slot, &s.After, &s.Last); err != nil {
			return nil, fmt.Errorf("span %q: %w", key, err)
		}
	}
	found, err := j.readSpans(ctx, spans)
	byKey := make(map[string]spanEvents, len(found))
	for i := range found {
		byKey[keys[i]] = found[i]
	}
	return byKey, err
}

func readMerged[V any](ctx context.Context, merger *batching.Merger[V], key string) (V, error) {
	found, shared, err := merger.Read(ctx, []string{key})
	if err != nil && shared {
		found, err = merger.Fetch(ctx, []string{key})
	}
	return found[key], err
}

// Get is Journal.Get.
func (m *Merged) Get(ctx context.Context, gid txn.Gid) (*record.Tx, error) {
	return readMerged(ctx, &m.transactions, string(gid))
}

// EventsAfter is Journal.EventsAfter.
func (m *Merged) EventsAfter(ctx context.Context, origin, n int, after uint64, limit int) ([]record.Event, error) {
	found, err := readMerged(ctx, &m.spans, Span{origin, n, after, after + uint64(limit)}.key())
	if err != nil {
		return nil, err
	}
	return found.contiguous(after)
}

// Reached is Journal.Reached.
func (m *Merged) Reached(ctx context.Context, n int, seal *slot.Seal) (bool, error) {
	if seal == nil || seal.Seq == 0 {
		return m.Journal.Reached(ctx, n, seal)
	}
	found, err := readMerged(ctx, &m.spans, sealSpan(n, seal).key())
	if err != nil {
		return false, err
	}
	check := m.of(n).checkSeal(seal, found)
	return check.Reached, check.Err
}
