package main

import (
	"runtime/debug"
	"testing"
)

func TestTheOperatorsCollectorSettingsStay(t *testing.T) {
	const ownPercent, ownLimit = 150, 4 << 30 // as the runtime sets them from the environment
	defer debug.SetGCPercent(debug.SetGCPercent(ownPercent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(ownLimit))
	for _, c := range []struct {
		gogc, gomemlimit string
		percent          int
		limit            int64
	}{
		{"", "", gcPercent, gcMemoryBytes},
		{"150", "", ownPercent, gcMemoryBytes},
		{"", "4GiB", gcPercent, ownLimit},
	} {
		t.Setenv("GOGC", c.gogc)
		t.Setenv("GOMEMLIMIT", c.gomemlimit)
		tuneCollector()
		if percent, limit := debug.SetGCPercent(ownPercent), debug.SetMemoryLimit(ownLimit); percent != c.percent || limit != c.limit {
			t.Errorf("%+v: got %d%% and %d bytes", c, percent, limit)
		}
	}
}
