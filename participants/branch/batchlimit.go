package branch

import "time"

const (
	// slowBatch is well below the 3 s after which a coordinator repeats a call by default.
	slowBatch     = time.Second
	minBatchLimit = 32
)

// batchLimit is the most calls that the next batch may have. The zero value means Options.BatchMax.
//
// On an overloaded machine, a full batch can outlast its callers. Their retries then form the next full batch, and none is ever answered in time.
type batchLimit int

func (l batchLimit) within(batchMax int) int {
	if l == 0 {
		return batchMax
	}
	return min(int(l), batchMax)
}

// after returns the limit that follows a batch.
func (l batchLimit) after(calls int, took time.Duration, batchMax int) batchLimit {
	limit := l.within(batchMax)
	switch {
	case took > slowBatch && calls > minBatchLimit:
		limit = min(limit, max(calls/2, minBatchLimit))
	case took < slowBatch/2 && calls >= limit:
		limit = min(2*limit, batchMax)
	}
	return batchLimit(limit)
}
