package takeover

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file finds the regions that keep decisions in the arbiter because they have stopped replicating. Lag alone is no stall.

// lag names a chain in which a region must advance before a decision can be removed.
type lag struct {
	region string
	chain  chain
}

// sightings say when a lagging region was at an event.
type sightings struct {
	seq         uint64
	first, last time.Time
}

// lagMemory bridges the rounds that fail, or that read another page of a slot's decisions.
const lagMemory = 6 * decisionsEvery

// stalls belongs to ForgetDecisions, except for regions.
type stalls struct {
	seen    map[lag]sightings
	regions atomic.Pointer[[]string]
}

func (s *stalls) note(at lag, has, needs uint64, now time.Time) {
	if s.seen[at].seq != has {
		delete(s.seen, at)
	}
	if has < needs {
		s.seen[at] = sightings{seq: has, first: cmp.Or(s.seen[at].first, now), last: now}
	}
}

func (s *stalls) endRound(now time.Time) {
	var regions []string
	for at, seen := range s.seen {
		switch {
		case now.Sub(seen.last) > lagMemory:
			delete(s.seen, at)
		case seen.last.Sub(seen.first) >= survival.StalledFor && !slices.Contains(regions, at.region):
			regions = append(regions, at.region)
		}
	}
	s.regions.Store(&regions)
}

// Stalled returns survival.Report.Stalled.
func (s *Service) Stalled() []string {
	if regions := s.stalls.regions.Load(); regions != nil {
		return *regions
	}
	return nil
}
