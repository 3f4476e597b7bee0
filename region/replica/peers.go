package replica

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// allOrigins returns every other region by index, including removed ones. The caller must not change the map.
func (s *Service) allOrigins() map[int]*origin {
	s.originsMu.RLock()
	defer s.originsMu.RUnlock()
	return s.origins
}

// peers returns the other regions that have not been removed.
func (s *Service) peers() map[int]*origin {
	peers := maps.Clone(s.allOrigins())
	maps.DeleteFunc(peers, func(_ int, o *origin) bool { return o.removed.Load() })
	return peers
}

// SetPeer starts replicating with a new peer, or stops if p is marked as removed. It does not change a known peer's addresses.
// When it returns nil for a new peer, the journal keeps every event that the peer lacks.
func (s *Service) SetPeer(ctx context.Context, p Peer) error {
	if p.Index == s.cfg.Index || p.Index < 1 || p.Index > slot.RegionsMax {
		return fmt.Errorf("peer %q has the invalid index %d", p.Name, p.Index)
	}
	o := s.allOrigins()[p.Index]
	if o == nil {
		o = &origin{peer: p, started: time.Now()}
		o.removed.Store(p.Removed)
		if err := s.addOrigin(ctx, o); err != nil {
			return err
		}
	}
	if p.Removed {
		o.removed.Store(true)
	}
	select {
	case s.peersChanged <- struct{}{}:
	default:
	}
	return nil
}

func (s *Service) addOrigin(ctx context.Context, o *origin) error {
	nothing := map[int]uint64{}
	for n := range slot.Count {
		nothing[n] = 0
	}
	if err := s.cfg.Journal.Acknowledge(ctx, s.cfg.Index, o.peer.Index, nothing); err != nil {
		return err
	}
	s.mu.Lock()
	s.acks[o.peer.Index] = nothing
	s.mu.Unlock()

	s.originsMu.Lock()
	defer s.originsMu.Unlock()
	s.origins = maps.Clone(s.origins)
	s.origins[o.peer.Index] = o
	return nil
}

// followPeers runs the work for each origin until ctx ends.
func (s *Service) followPeers(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()
	stops := map[int]context.CancelFunc{}
	for {
		for index, o := range s.allOrigins() {
			if stops[index] == nil {
				reading, stop := context.WithCancel(ctx)
				stops[index] = stop
				all.Go(func() { s.replicateFrom(ctx, reading, o) })
			}
			if o.removed.Load() {
				stops[index]()
			}
		}
		select {
		case <-s.peersChanged:
		case <-ctx.Done():
			return
		}
	}
}

// replicateFrom reads from an origin until reading ends. Forced seals still apply to the events of a removed one.
func (s *Service) replicateFrom(ctx, reading context.Context, o *origin) {
	var seals, readers sync.WaitGroup
	defer seals.Wait()
	if s.cfg.Owners != nil {
		seals.Go(func() { s.reach(ctx, o) })
	}
	if !o.removed.Load() {
		for part := range s.cfg.Partitions {
			readers.Go(func() { s.pull(reading, o, part) })
		}
		readers.Go(func() { s.ask(reading, o) })
		readers.Go(func() { s.askEach(reading, o) })
		if s.cfg.Owners != nil && s.cfg.AllSeals != nil {
			readers.Go(func() { s.followSeals(reading, o) })
		}
	}
	readers.Wait() // A late acknowledgement would make trimming wait for the peer again.
	if o.removed.Load() {
		s.again(ctx, "forget a removed region", func(ctx context.Context) error { return s.cfg.Journal.ForgetPeer(ctx, o.peer.Index) })
	}
}
