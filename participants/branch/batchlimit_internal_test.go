package branch

import (
	"testing"
	"time"
)

func TestBatchesStayLargeUnlessSmallerOnesAreFaster(t *testing.T) {
	for name, c := range map[string]struct {
		fixed, perCall time.Duration
		least, most    int
	}{
		"healthy":      {10 * time.Millisecond, time.Millisecond, 512, 512},
		"overloaded":   {10 * time.Millisecond, 12 * time.Millisecond, 64, 128},
		"slow commits": {1500 * time.Millisecond, 100 * time.Microsecond, 256, 512},
	} {
		var limit batchLimit
		for round := range 20 {
			calls := limit.within(512)
			if round > 5 && (calls < c.least || calls > c.most) {
				t.Errorf("%s: batch %d has %d calls, want %d to %d", name, round, calls, c.least, c.most)
			}
			limit = limit.after(batchRun{calls, c.fixed + time.Duration(calls)*c.perCall}, 512)
		}
	}
}
