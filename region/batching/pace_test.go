package batching

import (
	"testing"
	"time"
)

func TestOnlyManySlowRequestsArePaced(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		latencies  []time.Duration
		inProgress int
		want       time.Duration
	}{
		"light load":              {[]time.Duration{200 * ms}, 15, 0},
		"fast participant":        {[]time.Duration{10 * ms}, 500, 0},
		"slow participant":        {[]time.Duration{200 * ms}, 16, 50 * ms},
		"very slow participant":   {[]time.Duration{time.Minute}, 16, 100 * ms},
		"a few slow among others": {[]time.Duration{ms, ms, ms, time.Minute}, 500, 0},
	} {
		var p Pacer
		for i := range 1000 {
			p.Observe(c.latencies[i%len(c.latencies)])
		}
		if got := p.Interval(c.inProgress).Round(ms); got != c.want {
			t.Errorf("%s: the interval is %v, want %v", name, got, c.want)
		}
	}
}
