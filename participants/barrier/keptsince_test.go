package barrier_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func keptSince(t *testing.T, b *barrier.Barrier) int64 {
	t.Helper()
	key := barrier.BranchKey{Gid: "untimed", Branch: "01"}
	since, err := b.KeptSince(t.Context(), []barrier.BranchKey{key})
	if err != nil {
		t.Fatal(err)
	}
	return since[key]
}

// cleanAt cleans with a retention of one hour.
func cleanAt(t *testing.T, b *barrier.Barrier, now time.Time) {
	t.Helper()
	none := func(context.Context) (map[int]int64, error) { return map[int]int64{}, nil }
	if _, err := b.Clean(t.Context(), barrier.CleanOptions{Floors: none, KeepUntimed: time.Hour, Now: func() time.Time { return now }}); err != nil {
		t.Fatal(err)
	}
}

const raiseAFloor = `UPDATE {fence} SET floor_ms = 1 WHERE slot = 0`

// An older release has left only a floor to show that it has deleted rows. Its retention may have been of any length.
func TestRowsThatAnOlderReleaseHasCleanedAreReported(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		c := openCounter(t, d, barrier.Options{GidTime: gidTime})
		if got := keptSince(t, c.b); got != 0 {
			t.Errorf("before any cleanup: got %d, want 0", got)
		}
		if _, err := c.db.ExecContext(t.Context(), c.sql(raiseAFloor)); err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		if got, want := keptSince(t, c.b), now.UnixMilli(); got < want {
			t.Errorf("before this release's first cleanup: got %d, want at least %d", got, want)
		}
		for _, step := range []struct{ after, want time.Duration }{{0, 0}, {time.Minute, 0}, {3 * time.Hour, 2 * time.Hour}} {
			cleanAt(t, c.b, now.Add(step.after))
			if got, want := keptSince(t, c.b), now.Add(step.want).UnixMilli(); got != want {
				t.Errorf("after a cleanup %s later: got %d, want %d", step.after, got, want)
			}
		}
	})
}

// The participant may never clean again. Its later branches must not need consent in every recovery.
func TestRegistrationEndsTheDoubtAboutAnOlderCleanup(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		c, before := openCounter(t, d, barrier.Options{GidTime: gidTime}), time.Now().UnixMilli()
		if _, err := c.db.ExecContext(t.Context(), c.sql(raiseAFloor)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.b.ServeStore(t.Context(), storecheck.Request{Do: storecheck.DoBind, Identity: storecheck.Identity{ID: "db", Generation: 1}}, nil); err != nil {
			t.Fatal(err)
		}
		after := time.Now().UnixMilli()
		time.Sleep(2 * time.Millisecond)
		if got := keptSince(t, c.b); got < before || got > after {
			t.Errorf("got %d, want %d to %d", got, before, after)
		}
	})
}

func TestAFloorOfThisReleaseRaisesNoDoubt(t *testing.T) {
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		c, now := openCounter(t, d, barrier.Options{GidTime: gidTime}), time.Now()
		cleanAt(t, c.b, now)
		if _, err := c.db.ExecContext(t.Context(), c.sql(raiseAFloor)); err != nil {
			t.Fatal(err)
		}
		cleanAt(t, c.b, now)
		if got, want := keptSince(t, c.b), now.Add(-time.Hour).UnixMilli(); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	})
}
