package oracle

import (
	"math"
	"slices"
	"time"
)

// This file measures how long a fault interrupts the service. Requests must be in the order in which they were sent.

// Limits returns each route's p99 plus a second, from the answered requests of a period without a fault.
func Limits(requests []Request, from, until time.Duration) map[string]time.Duration {
	waits := map[string][]time.Duration{}
	for _, r := range requests {
		if r.Sent >= from && r.Answered <= until {
			waits[r.Route] = append(waits[r.Route], r.Answered-r.Sent)
		}
	}
	limits := map[string]time.Duration{}
	for route, all := range waits {
		slices.Sort(all)
		limits[route] = all[int(math.Ceil(0.99*float64(len(all))))-1] + time.Second
	}
	return limits
}

// Resumption returns the time after from until 95% of any 20 consecutive requests of each route are answered within its limit.
// It returns Forever unless 20 requests of each route show that before until.
func Resumption(requests []Request, limits map[string]time.Duration, from, until time.Duration) (took time.Duration) {
	for route, limit := range limits {
		due := slices.DeleteFunc(slices.Clone(requests), func(r Request) bool { return r.Route != route || r.Sent < from || r.Sent+limit > until })
		resumed, lastLate := 0, -fewestRequests
		for i, r := range due {
			if r.Answered-r.Sent <= limit {
				continue
			}
			if i-lastLate < fewestRequests {
				resumed = i + 1
			}
			lastLate = i
		}
		if len(due)-resumed < fewestRequests {
			return Forever
		}
		if resumed > 0 {
			took = max(took, due[resumed].Sent-from)
		}
	}
	return took
}
