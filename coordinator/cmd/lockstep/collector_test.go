package main

import (
	"context"
	"runtime/debug"
	"testing"
)

func TestTheOperatorsCollectorSettingsStay(t *testing.T) {
	const ownPercent, ownLimit = 150, 4 << 30 // as the runtime sets them from the environment
	defer debug.SetGCPercent(debug.SetGCPercent(ownPercent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(ownLimit))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		gogc, gomemlimit string
		percent          int
		limit            int64
	}{
		{"", "", maxGCPercent, gcMemoryBytes},
		{"150", "", ownPercent, gcMemoryBytes},
		{"", "4GiB", maxGCPercent, ownLimit},
	} {
		t.Setenv("GOGC", c.gogc)
		t.Setenv("GOMEMLIMIT", c.gomemlimit)
		tuneCollector(ended)
		if percent, limit := debug.SetGCPercent(ownPercent), debug.SetMemoryLimit(ownLimit); percent != c.percent || limit != c.limit {
			t.Errorf("%+v: got %d%% and %d bytes", c, percent, limit)
		}
	}
}

func TestALargerHeapGetsLessHeadroom(t *testing.T) {
	for liveMiB, want := range map[uint64]int{0: 300, 50: 300, 90: 200, 135: 100, 180: 50, 700: 25} {
		if got := gcPercentFor(liveMiB << 20); got != want {
			t.Errorf("%d MiB: GOGC is %d, want %d", liveMiB, got, want)
		}
	}
}
