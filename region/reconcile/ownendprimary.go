package reconcile

import "context"

// lostOnPrimary is lost, but fails on a standby. The finding for a lost event needs manual review,
// and a standby that is about to be promoted may only not have replayed it yet.
func (s *Served) lostOnPrimary(ctx context.Context, of ends) (ends, error) {
	missing, err := s.lost(ctx, of)
	if err != nil || len(missing) == 0 {
		return nil, err
	}
	if err := s.Journal.RequirePrimary(ctx); err != nil {
		return nil, err
	}
	return s.lost(ctx, missing) // The first read may have preceded the promotion.
}
