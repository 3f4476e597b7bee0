package control

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover"
)

func TestAMoveIsSummarizedAndItsSlowOrFailedPhasesAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		summary := &moveSummary{progress: func(line string) { lines = append(lines, line) }}
		wait := func(phase string, d time.Duration) {
			summary.step(failover.Step{Act: failover.Wait, Why: phase})
			time.Sleep(d)
		}
		run := failover.Run{Plan: failover.Plan{To: "east", Slots: make([]int, 512)}}
		for run.Next < 256 {
			wait("draining the slots", time.Second)
			run.Next += 32
			summary.step(failover.Step{Run: run, Act: failover.Save, Why: failover.BatchArrived})
		}
		wait("the target takes the slots", time.Minute)
		wait("waiting for the target to catch up", time.Second)
		summary.step(failover.Step{Act: failover.Save, Why: "rolled back"})
		wait("pausing between batches", time.Second)
		summary.stop()
		time.Sleep(time.Minute)
		want := []string{"moved 32 of 512 slots to east", "moved 192 of 512 slots to east", "the target takes the slots", "waiting for the target to catch up", "rolled back"}
		if !slices.Equal(lines, want) {
			t.Errorf("got %q, want %q", lines, want)
		}
	})
}
