package replica

import (
	"context"
	"slices"
	"sync"
)

// This file reads a partition into a journal with several databases. Every partition has slots of every database.
//
// One puller normally serves them all, so each event is fetched and decoded once. While a database fails or catches up, each has a
// puller of its own. A change of pullers is like a restart: the offsets are hints, and the watermarks decide.

// pull reads a partition until ctx ends.
func (s *Service) pull(ctx context.Context, o *origin, part int) {
	isSpread := len(s.cfg.Journal.Databases()) > 1
	for ctx.Err() == nil {
		if isSpread {
			s.pullApart(ctx, o, part)
		}
		together, stop := context.WithCancel(ctx)
		s.pullInto(together, o, part, s.cfg.Journal, func(_ bool, err error) {
			if err != nil && isSpread {
				stop()
			}
		})
		stop()
	}
}

// pullApart returns when every database has reached the partition's end.
func (s *Service) pullApart(ctx context.Context, o *origin, part int) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	databases := s.cfg.Journal.Databases()
	current := make([]bool, len(databases))
	var mu sync.Mutex
	var pullers sync.WaitGroup
	for i, db := range databases {
		pullers.Go(func() {
			s.pullInto(ctx, o, part, db, func(isCurrent bool, _ error) {
				mu.Lock()
				defer mu.Unlock()
				if current[i] = isCurrent; !slices.Contains(current, false) {
					stop()
				}
			})
		})
	}
	pullers.Wait()
}
