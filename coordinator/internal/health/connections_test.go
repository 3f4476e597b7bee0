package health

import (
	"cmp"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAnUnbrokenSeriesOfProbesCounts(t *testing.T) {
	// Each character takes a second: f is a failed probe, s a slow one, g a good one, and a dot none.
	for probes, wantMillis := range map[string]int64{"f": 0, "fff": 2000, "ffg": 0, "ffgff": 1000, "ffsss": 2000, "ff............": 0} {
		synctest.Test(t, func(t *testing.T) {
			var c Connections
			for _, probe := range probes {
				if probe != '.' {
					c.Note(Target{Kind: Etcd}, map[rune]time.Duration{'s': time.Second}[probe], map[rune]error{'f': io.EOF}[probe])
				}
				time.Sleep(time.Second)
			}
			if got := cmp.Or(c.Troubled()...); got.ForMillis != wantMillis {
				t.Errorf("%s: %+v", probes, got)
			}
		})
	}
}
