package control

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// servingRegion is region, but treats an isolated coordinator as one that does not answer. Neither takes part in a handover.
func (s Monitor) servingRegion(ctx context.Context, name string) Region {
	results := s.Regions.Statuses(ctx, name)
	markIsolated(results)
	return mergeStatuses(name, results)
}

// markIsolated sets the error of each coordinator that cannot use etcd, if those that can hold all of the region's slots.
// An isolated coordinator's own count of slots may be out of date, so it is not used.
func markIsolated(results []adminclient.CoordinatorStatus) {
	var isolated []*adminclient.CoordinatorStatus
	serving, held, active := 0, 0, 0
	for i := range results {
		switch result := &results[i]; {
		case result.Err != nil:
		case result.Status.Failing["etcd"] != "":
			isolated = append(isolated, result)
		default:
			serving, held, active = serving+1, held+result.Status.Held, max(active, result.Status.Slots[slot.Active])
		}
	}
	if serving == 0 || held < active {
		return
	}
	for _, result := range isolated {
		result.Err = fmt.Errorf("coordinator %s cannot use etcd, and the others hold its slots: %s", result.Status.Member, result.Status.Failing["etcd"])
	}
}
