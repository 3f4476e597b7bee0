package e2e

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/server"
)

// The names come from the coordinators, so a task that is added to their table must report too.
func TestEveryBackgroundTaskReportsASuccess(t *testing.T) {
	t.Parallel()
	s := newSurvivor(t)
	hasReported := map[string]bool{"arbiter-compaction": true} // It runs the loop of etcd-compaction, but only every five minutes.
	defer func() {
		if t.Failed() {
			maps.DeleteFunc(hasReported, func(_ string, has bool) bool { return has })
			t.Logf("without a success: %v", slices.Sorted(maps.Keys(hasReported)))
		}
	}()
	collect := func() {
		for _, c := range s.coord {
			c.get("/metrics") // incident-metric waits for a scrape.
			var status server.RegionStatus
			noError(t, json.Unmarshal([]byte(c.get("/v1/region/status")), &status))
			for task, millis := range status.TaskSuccessMillis {
				hasReported[task] = hasReported[task] || millis != 0
			}
		}
	}

	s.restartWith("--drift-scan-interval=1s")
	eventually(t, 40*time.Second, "the tasks that need the default mode and retention have completed a round", func() bool {
		collect()
		return hasReported["connections"] && hasReported["drift-scan"]
	})
	s.restartWith(slices.Concat(surviveFlags, []string{"--keep-finished=2s", "--keep-outcomes=12s", "--keep-entries=12s"})...)
	eventually(t, 90*time.Second, "every task has completed a round in some region", func() bool {
		collect()
		return !slices.Contains(slices.Collect(maps.Values(hasReported)), false)
	})
}
