package scenario

import (
	"context"
	"testing"
	"time"
)

// TestALoadIsBackByWhatTheHostCanDo: 200 decisions a second before the fault, when the yardstick's work cost 100.
func TestALoadIsBackByWhatTheHostCanDo(t *testing.T) {
	for _, c := range []struct {
		what string
		cost time.Duration
		want float64
	}{
		{"the host is as it was", 100, 160},
		{"it is a quarter slower", 125, 128},
		{"it is faster", 50, 160},
		{"it is ten times slower, which excuses no more than twice", 1000, 80},
		{"nothing is known of it", 0, 160},
	} {
		y := yardstick{samples: []sample{{5, 900}}} // under the fault
		if c.cost > 0 {
			y.samples = append(y.samples, sample{15, c.cost})
		}
		r := Result{Rate: 200}
		r.second(100, y.slowdown(100, 10, 20))
		r.second(10, slowdownMax) // a slow second excuses no other
		if got := r.rateWanted(); got != c.want {
			t.Errorf("%s: %v decisions a second are wanted, not %v", c.what, got, c.want)
		}
	}
}

func TestTheYardstickCostsSomething(t *testing.T) {
	var y yardstick
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := y.follow(ctx, func() int64 { cancel(); return 1 }); err != nil || y.cost(0, 2) <= 0 {
		t.Errorf("%v, %v", y.samples, err)
	}
}
