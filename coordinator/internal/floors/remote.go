package floors

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
)

const (
	// HeldPath is the admin route that serves Held.
	HeldPath = "/v1/floors/held"
	// remoteFloorsTimeout limits both the requests to other regions and the wait for their events.
	remoteFloorsTimeout = 2 * time.Second
)

// HeldFloor is a slot's floor as its holder reports it to other regions.
type HeldFloor struct {
	Floor int64 `json:"floor"`
	// Events gives, by region index, the event number up to which a journal must be complete for Floor to hold there.
	Events map[int]uint64 `json:"events"`
}

// Held returns the floors of the slots that this coordinator holds.
func (s *Service) Held(ctx context.Context) (map[int]HeldFloor, error) {
	floors, err := s.Runner.Floors(ctx)
	if err != nil {
		return nil, err
	}
	// These are read after the floors, so they cover every transaction below them.
	heads, err := s.Runner.LastEvents(ctx)
	if err != nil {
		return nil, err
	}
	marks, err := s.Journal.Marks(ctx)
	held, self := map[int]HeldFloor{}, s.Place.Index()
	for n, floor := range floors {
		if head, stillHeld := heads[n]; stillHeld {
			held[n] = HeldFloor{floor, map[int]uint64{self: head}}
		}
	}
	for _, mark := range marks {
		if floor, ok := held[mark.Slot]; ok && mark.Origin != self {
			floor.Events[mark.Origin] = mark.Head.Seq
		}
	}
	return held, err
}

// remoteFloors returns the floors of other regions' slots whose events have all arrived in this region's journal.
func (s *Service) remoteFloors(ctx context.Context) (map[int]HeldFloor, error) {
	reported := s.askHeldFloors(ctx)
	for deadline := time.Now().Add(remoteFloorsTimeout); ; time.Sleep(remoteFloorsTimeout / 10) {
		marks, err := s.Journal.Marks(ctx)
		if err != nil {
			return nil, err
		}
		arrived := map[[2]int]uint64{}
		for _, mark := range marks {
			arrived[[2]int{mark.Origin, mark.Slot}] = mark.Head.Seq
		}
		if usable := caughtUpFloors(reported, arrived, s.Place.Index()); len(usable) == len(reported) || time.Now().After(deadline) {
			return usable, nil
		}
	}
}

func caughtUpFloors(reported map[int]HeldFloor, arrived map[[2]int]uint64, self int) map[int]HeldFloor {
	usable := map[int]HeldFloor{}
	for n, floor := range reported {
		usable[n] = floor
		for origin, seq := range floor.Events {
			if origin != self && arrived[[2]int{origin, n}] < seq {
				delete(usable, n)
			}
		}
	}
	return usable
}

// askHeldFloors asks every coordinator of the other regions. The slots of one that does not answer are left out.
func (s *Service) askHeldFloors(ctx context.Context) map[int]HeldFloor {
	ctx, cancel := context.WithTimeout(ctx, remoteFloorsTimeout)
	defer cancel()
	var mu sync.Mutex
	var requests sync.WaitGroup
	reported, owners, deployment := map[int]HeldFloor{}, s.Place.Owners(), s.Place.Deployment()
	for name, region := range s.Regions() {
		if name == s.Region {
			continue
		}
		for _, address := range region.Admin {
			requests.Go(func() {
				var held map[int]HeldFloor
				if err := adminclient.Get(ctx, s.Admin, strings.TrimSuffix(address, "/")+HeldPath, 1<<20, &held); err != nil {
					s.Log.Warn("a coordinator did not report its floors, so barrier rows of its slots are kept", "region", name, "err", err)
					return
				}
				mu.Lock()
				defer mu.Unlock()
				for n, floor := range held {
					// A region that was failed over may not know it yet.
					if owners != nil && n >= 0 && n < len(owners) && owners[n].Epoch.Region() == deployment.Index(name) {
						reported[n] = floor
					}
				}
			})
		}
	}
	requests.Wait()
	return reported
}
