package branch

import "time"

const (
	// slowBatch is well below the 3 s after which a coordinator repeats a call by default.
	slowBatch     = time.Second
	minBatchLimit = 32
)

// batchRun is one batch that has run.
type batchRun struct {
	calls int
	took  time.Duration
}

// batchLimit bounds the calls of the next batch. The zero value allows Options.BatchMax.
//
// On an overloaded machine, a full batch can outlast its callers. Their retries then form the next full batch, and none is ever answered in time.
type batchLimit struct {
	calls int
	last  batchRun
}

func (l batchLimit) within(batchMax int) int {
	if l.calls == 0 {
		return batchMax
	}
	return min(l.calls, batchMax)
}

// after returns the limit that follows a batch.
func (l batchLimit) after(run batchRun, batchMax int) batchLimit {
	limit := l.within(batchMax)
	switch slowForItsSize := run.took > slowBatch && !hasFixedDelay(l.last, run); {
	case slowForItsSize && run.calls > minBatchLimit:
		limit = min(limit, max(run.calls/2, minBatchLimit))
	case !slowForItsSize && run.calls >= limit:
		limit = min(2*limit, batchMax)
	}
	return batchLimit{calls: limit, last: run}
}

// hasFixedDelay reports whether batches of clearly different sizes took about as long, as with slow commits. Smaller ones would not help then.
func hasFixedDelay(a, b batchRun) bool {
	sizesDiffer := max(a.calls, b.calls) >= 2*min(a.calls, b.calls)
	return sizesDiffer && max(a.took, b.took) < min(a.took, b.took)*5/4
}
