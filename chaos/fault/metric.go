package fault

import (
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/metrictext"
)

// metric reads a metric at a coordinator's admin address; 0 where nobody answers.
func metric(admin, name string) float64 {
	c := http.Client{Timeout: 2 * time.Second}
	resp, err := c.Get("http://" + admin + "/metrics")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	sums, err := metrictext.Sums(resp.Body)
	if err != nil {
		return 0
	}
	return sums[name]
}

// held is how many slots a coordinator holds.
func held(admin string) float64 { return metric(admin, "lockstep_slots_held") }
