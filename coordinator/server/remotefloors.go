package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	heldFloorsPath = "/v1/floors/held"
	// remoteFloorsTimeout limits both the requests to other regions and the wait for their events.
	remoteFloorsTimeout = 2 * time.Second
)

// heldFloor is a slot's floor as its holder reports it to other regions.
type heldFloor struct {
	Floor int64 `json:"floor"`
	// Events gives, by region index, the event number up to which a journal must be complete for Floor to hold there.
	Events map[int]uint64 `json:"events"`
}

func (s *Server) serveHeldFloors(w http.ResponseWriter, r *http.Request) {
	held, err := s.heldFloors(r.Context())
	respondJSON(w, r, held, err)
}

func (s *Server) heldFloors(ctx context.Context) (map[int]heldFloor, error) {
	floors, err := s.runner.Floors(ctx)
	if err != nil {
		return nil, err
	}
	// These are read after the floors, so they cover every transaction below them.
	heads, err := s.runner.LastEvents(ctx)
	if err != nil {
		return nil, err
	}
	marks, err := s.journal.Marks(ctx)
	held, self := map[int]heldFloor{}, s.regions.place.Index()
	for n, floor := range floors {
		if head, stillHeld := heads[n]; stillHeld {
			held[n] = heldFloor{floor, map[int]uint64{self: head}}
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
func (s *Server) remoteFloors(ctx context.Context) (map[int]heldFloor, error) {
	reported := s.askHeldFloors(ctx)
	for deadline := time.Now().Add(remoteFloorsTimeout); ; time.Sleep(remoteFloorsTimeout / 10) {
		marks, err := s.journal.Marks(ctx)
		if err != nil {
			return nil, err
		}
		arrived := map[[2]int]uint64{}
		for _, mark := range marks {
			arrived[[2]int{mark.Origin, mark.Slot}] = mark.Head.Seq
		}
		if usable := caughtUpFloors(reported, arrived, s.regions.place.Index()); len(usable) == len(reported) || time.Now().After(deadline) {
			return usable, nil
		}
	}
}

func caughtUpFloors(reported map[int]heldFloor, arrived map[[2]int]uint64, self int) map[int]heldFloor {
	usable := map[int]heldFloor{}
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
func (s *Server) askHeldFloors(ctx context.Context) map[int]heldFloor {
	ctx, cancel := context.WithTimeout(ctx, remoteFloorsTimeout)
	defer cancel()
	var mu sync.Mutex
	var requests sync.WaitGroup
	reported, owners, deployment := map[int]heldFloor{}, s.regions.place.Owners(), s.regions.place.Deployment()
	for name, region := range s.regions.file.Regions {
		if name == s.cfg.Region {
			continue
		}
		for _, address := range region.Admin {
			requests.Go(func() {
				held, err := s.getHeldFloors(ctx, address)
				if err != nil {
					s.log.Warn("a coordinator did not report its floors, so barrier rows of its slots are kept", "region", name, "err", err)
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

func (s *Server) getHeldFloors(ctx context.Context, address string) (held map[int]heldFloor, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(address, "/")+heldFloorsPath, nil)
	if err != nil {
		return nil, err
	}
	response, err := s.regions.admin.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, response.Body.Close()) }()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", bare(address), response.Status)
	}
	err = json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&held)
	return held, err
}
