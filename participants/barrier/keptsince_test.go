package barrier_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// An older release has left only a floor to show that it has deleted rows. Without a time, a recovery would replay their branches.
func TestRowsThatAnOlderReleaseHasCleanedAreReported(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		c := openCounter(t, d, barrier.Options{GidTime: gidTime})
		key := barrier.BranchKey{Gid: "untimed", Branch: "01"}
		keptSince := func() int64 {
			since, err := c.b.KeptSince(t.Context(), []barrier.BranchKey{key})
			if err != nil {
				t.Fatal(err)
			}
			return since[key]
		}
		if got := keptSince(); got != 0 {
			t.Errorf("before any cleanup: got %d, want 0", got)
		}
		if _, err := c.db.ExecContext(t.Context(), c.sql(`UPDATE {fence} SET floor_ms = 1 WHERE slot = 0`)); err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		if got, want := keptSince(), now.Add(-30*24*time.Hour).UnixMilli(); got < want {
			t.Errorf("before this release's first cleanup: got %d, want at least %d", got, want)
		}
		none := func(context.Context) (map[int]int64, error) { return map[int]int64{}, nil }
		if _, err := c.b.Clean(t.Context(), barrier.CleanOptions{Floors: none, KeepUntimed: time.Hour, Now: func() time.Time { return now }}); err != nil {
			t.Fatal(err)
		}
		if got, want := keptSince(), now.Add(-time.Hour).UnixMilli(); got != want {
			t.Errorf("after a cleanup that deletes nothing: got %d, want %d", got, want)
		}
	})
}
