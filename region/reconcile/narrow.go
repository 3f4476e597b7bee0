package reconcile

import "github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"

// differingSeconds returns the parts of a span in which the regions' checksums differ. That is all of it if a region gave none.
func differingSeconds(byRegion []map[int64]int64, within Span) (differing []Span) {
	const nearMillis = 2000 // One request for both is cheaper.
	for _, sums := range byRegion {
		if sums == nil {
			return []Span{within}
		}
		for second, sum := range sums {
			for _, other := range byRegion {
				if other[second] != sum {
					differing = append(differing, Span{From: max(second*1000, within.From), To: min((second+1)*1000, within.To)})
				}
			}
		}
	}
	return messages.Joined(differing, nearMillis)
}
