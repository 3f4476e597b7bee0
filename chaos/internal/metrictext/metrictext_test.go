package metrictext

import (
	"strings"
	"testing"
)

func TestSums(t *testing.T) {
	got, err := Sums(strings.NewReader(`lag{to="a b"} 2
lag{to="c"} 3
# TYPE delay histogram
delay_bucket{le="+Inf"} 4
delay_sum 1.5
delay_count 4
`))
	if err != nil || got["lag"] != 5 || got["delay_sum"] != 1.5 || got["delay_count"] != 4 {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := Sums(strings.NewReader("not ready\n")); err == nil {
		t.Error("an error page was read as metrics")
	}
}
