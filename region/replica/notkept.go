package replica

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// This file reports events that this journal lacks and that every other region has trimmed. Only a seed can supply their state.

var (
	errAbsent = errors.New("does not have event")
	// errNotKept means that every other current region has answered, and none has the event.
	errNotKept = errors.New("no other region keeps it")
)

// notKeptAfter allows for a region that is still fetching the event itself.
const notKeptAfter = 3 * time.Second

type chainID struct{ origin, slot int }

// gap is the event after a number.
type gap struct {
	after uint64
	since time.Time
}

// gaps has the chains whose latest fetch has failed with errNotKept.
type gaps struct {
	mu  sync.Mutex
	all map[chainID]gap
}

func (g *gaps) note(origin, n int, after uint64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	id := chainID{origin, n}
	if !errors.Is(err, errNotKept) {
		delete(g.all, id)
		return
	}
	if g.all == nil {
		g.all = map[chainID]gap{}
	}
	if known, ok := g.all[id]; !ok || known.after != after {
		g.all[id] = gap{after, time.Now()}
	}
}

// lacksNext reports whether the event after a number is still needed. Kafka may have supplied it, or a forced seal may have cut it off.
func (o *origin) lacksNext(n int, after uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	v := &o.slots[n]
	return v.applied <= after && max(v.head, v.seal.Seq) > after
}

// notKept names the lowest slot with a lasting gap, or returns "".
func (s *Service) notKept() (description string) {
	s.gaps.mu.Lock()
	defer s.gaps.mu.Unlock()
	var lowest int
	for id, g := range s.gaps.all {
		region := s.cfg.Region
		if o := s.allOrigins()[id.origin]; o != nil {
			if region = o.peer.Name; !o.lacksNext(id.slot, g.after) {
				continue
			}
		}
		if time.Since(g.since) >= notKeptAfter && (description == "" || id.slot < lowest) {
			lowest, description = id.slot, fmt.Sprintf("events of %s in slot %d", region, id.slot)
		}
	}
	return description
}
