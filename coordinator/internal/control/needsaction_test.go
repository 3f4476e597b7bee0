package control

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover"
)

func TestAnOperationNeedsActionOnlyWithoutProgress(t *testing.T) {
	now := time.Now()
	old, recent := now.Add(-time.Hour).UnixMilli(), now.Add(-time.Second).UnixMilli()
	for name, c := range map[string]struct {
		run  failover.Run
		want int
	}{
		"just begun":  {failover.Run{Status: failover.Running, BegunMillis: recent}, 1},
		"moving":      {failover.Run{Status: failover.Running, BegunMillis: old, Batches: []failover.Batch{{Served: recent}}}, 1},
		"interrupted": {failover.Run{Status: failover.Running, BegunMillis: old, Batches: []failover.Batch{{Served: old}}}, 2},
		"paused":      {failover.Run{Status: failover.Paused, BegunMillis: recent}, 2},
	} {
		status := Status{Operation: &c.run, Issues: issues(nil, progressText(&c.run, nil), DriftStatus{Open: 1})}
		if got := status.NeedsAction(now); len(got) != c.want {
			t.Errorf("%s: %+v, want %d issues", name, got, c.want)
		}
	}
}
