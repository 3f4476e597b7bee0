package shards

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func (s *Store) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// Watch implements engine.Store. It merges the views of all clusters, and supports one caller.
func (s *Store) Watch(ctx context.Context) (<-chan engine.View, error) {
	views, err := s.Store.Watch(ctx)
	if err != nil {
		return nil, err
	}
	out := make(chan engine.View)
	go func() {
		defer close(out)
		own, ok := <-views
		for ready := out; ok; {
			select {
			case ready <- s.merge(&own):
				ready = nil
			case own, ok = <-views:
				ready = out
			case <-s.changed:
				ready = out
			}
		}
	}()
	return out, nil
}

// merge takes each slot from its cluster's view. It omits the members of another cluster that is unavailable: they may
// be dead, and the remaining coordinators must take over their share of replication.
func (s *Store) merge(own *engine.View) (merged engine.View) {
	for i, c := range s.clusters {
		c.mu.Lock()
		v := &c.view
		if i == s.own {
			v = own
		}
		if i == s.own || c.available.Err() == nil {
			for _, m := range v.Members {
				m.Shard = i
				merged.Members = append(merged.Members, m)
			}
		}
		first, last := slot.ShardRange(i, s.Count())
		for n := first; n <= last; n++ {
			merged.Holders[n], merged.Terms[n], merged.Closed[n] = v.Holders[n], v.Terms[n], v.Closed[n]
		}
		c.mu.Unlock()
	}
	return merged
}
