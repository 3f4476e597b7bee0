package checkout

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

const sampleEvery = 500 * time.Millisecond

// Lag is replica lag as seen through the regions' balances.
type Lag struct {
	// Greatest is the longest time for which a region was seen to lack a committed payment.
	Greatest time.Duration
	// Gap is the longest time between two samples. The real lag can exceed Greatest by about this much.
	Gap time.Duration
}

// commitTimes has, for each buyer, the time at which each of its payments was first known to be committed.
type commitTimes [][]time.Time

// note records that a buyer had the given number of payments at a time.
func (t commitTimes) note(buyer, payments int, at time.Time) {
	for len(t[buyer]) < payments {
		t[buyer] = append(t[buyer], at)
	}
}

// oldestMissing returns the age of the oldest known payment that posted lacks.
func (t commitTimes) oldestMissing(posted []int, now time.Time) (age time.Duration) {
	for buyer, n := range posted {
		if n < len(t[buyer]) {
			age = max(age, now.Sub(t[buyer][n]))
		}
	}
	return age
}

// WatchLag samples the regions until stop is closed. A payment is known once a client has its 200 or any region has posted it.
func (c *Client) WatchLag(ctx context.Context, stop <-chan struct{}) (lag Lag, _ error) {
	known := make(commitTimes, len(c.paid))
	for previous := time.Now(); ; {
		for _, region := range c.regions {
			asked := time.Now()
			posted, err := c.posted(ctx, region)
			if err != nil {
				return lag, err
			}
			c.noteAnswers(known)
			lag.Greatest = max(lag.Greatest, known.oldestMissing(posted, asked))
			answered := time.Now()
			for buyer, n := range posted {
				known.note(buyer, n, answered)
			}
		}
		lag.Gap, previous = max(lag.Gap, time.Since(previous)), time.Now()
		select {
		case <-stop:
			return lag, nil
		default:
		}
		if err := bench.Sleep(ctx, sampleEvery); err != nil {
			return lag, err
		}
	}
}

func (c *Client) noteAnswers(known commitTimes) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for buyer, times := range c.paid {
		for n := len(known[buyer]); n < len(times); n++ {
			known.note(buyer, n+1, times[n])
		}
	}
}
