package takeover

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// readThirdRegions notes the committed effects that neither the failed region's chains nor a surviving coordinator report:
//   - those of a region that has failed too;
//   - those of transactions that a third region had handed over to the failed one.
//
// The caller holds q.mu.
func (s *Service) readThirdRegions(ctx context.Context, owners *slot.Map, q *inquiry) error {
	if len(s.Place.Deployment().Regions) < 3 {
		return nil
	}
	failed := owners.Unrecovered()
	delete(failed, s.Place.Index())
	failed[q.lost] = true
	var errs []error
	for region := range failed {
		if !q.reread[region] {
			slots := takenSlots(owners, region)
			if err := s.Place.ReachedEarlier(ctx, owners, slots); err != nil {
				errs = append(errs, fmt.Errorf("the events from before region %s owned its slots: %w", s.Place.RegionName(region), err))
			} else {
				s.forgetRead(slots)
				q.reread[region] = true
			}
		}
		errs = append(errs, s.readDecided(ctx, owners, region))
	}
	return errors.Join(errs...)
}

// forgetRead makes readDecided read the slots' open transactions again.
func (s *Service) forgetRead(slots []int) {
	s.posts.mu.Lock()
	defer s.posts.mu.Unlock()
	for _, n := range slots {
		s.posts.epochs[n] = 0
	}
}
