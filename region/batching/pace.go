// Package batching lets concurrent requests share the fixed cost of a read or a write.
// It is not internal because both the coordinator and its client, which participants import, use it.
package batching

import (
	"sync/atomic"
	"time"
)

const (
	// minBusy is the number of requests in progress below which nothing waits.
	minBusy = 16
	// latencyShare is the inverse of the largest share of a request's latency that one interval may add.
	latencyShare = 4
	minInterval  = 5 * time.Millisecond
	maxInterval  = 100 * time.Millisecond
)

// Pacer spaces the batches of a fast step whose requests will queue at a slower step anyway. Without it, the fast step serves
// nearly every request alone, and takes CPU time from the slow one. The zero value is ready, and is safe for concurrent use.
type Pacer struct{ latency atomic.Int64 }

// Observe records how long the slow step took. The estimate rises slowly and falls quickly, so that it follows the fastest
// kind of request. A concurrent observation may be lost.
func (p *Pacer) Observe(took time.Duration) {
	estimate := time.Duration(p.latency.Load())
	took = min(took, latencyShare*maxInterval)
	if took < estimate {
		estimate -= (estimate - took) / 4
	} else {
		estimate += (took - estimate) / 64
	}
	p.latency.Store(int64(estimate))
}

// Interval returns the least time between two batches that are not full. It is 0 under light load.
func (p *Pacer) Interval(inProgress int) time.Duration {
	interval := time.Duration(p.latency.Load()) / latencyShare
	if inProgress < minBusy || interval < minInterval {
		return 0
	}
	return interval
}
