package control

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/replica"
)

// UnstopRequest resumes the replication of a stopped slot, after its cause was repaired. No event is skipped.
type UnstopRequest struct {
	// Region is where the slot is stopped. Origin is the region whose events they are.
	Region string `json:"region"`
	Origin string `json:"origin"`
	Slot   int    `json:"slot"`
	Why    string `json:"why"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// Unstopped is the result of Unstop.
type Unstopped struct {
	Description string `json:"description"`
	// Applied is the last event before the stop.
	Applied    uint64 `json:"applied"`
	WasStopped bool   `json:"was_stopped"`
}

// Unstop resumes a stopped slot.
func (s Recovery) Unstop(ctx context.Context, a Actor, req UnstopRequest) (*Unstopped, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	stop, err := s.findStop(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &Unstopped{Applied: stop.Applied, WasStopped: true,
		Description: fmt.Sprintf("slot %d of %s in %s, stopped after event %d: %s", req.Slot, req.Origin, req.Region, stop.Applied, text.Shorten(text.Escape(stop.Reason), 300))}
	if req.DryRun {
		return out, nil
	}
	return out, s.audited(ctx, a, "unstop", req.Why+": "+out.Description, func() error {
		q := url.Values{"origin": {req.Origin}, "slot": {strconv.Itoa(req.Slot)}}
		return s.Regions.Call(ctx, req.Region, http.MethodPost, "/v1/region/unstop?"+q.Encode(), out)
	})
}

func (s Recovery) findStop(ctx context.Context, req UnstopRequest) (*replica.SlotStop, error) {
	if err := s.inFile("region", req.Region); err != nil {
		return nil, err
	}
	if err := s.inFile("origin", req.Origin); err != nil {
		return nil, err
	}
	var st adminclient.RegionStatus
	if err := s.Regions.Call(ctx, req.Region, http.MethodGet, "/v1/region/status", &st); err != nil {
		return nil, err
	}
	if origin := originOf(&st, req.Origin); origin != nil {
		for _, stop := range origin.Stopped {
			if stop.Slot == req.Slot && stop.Missing {
				return nil, fail(Conflict, Action{Kind: CheckRegion, Region: req.Origin}, "slot %d of %s is not stopped in %s: it resumes automatically when the missing events are available: %s", req.Slot, req.Origin, req.Region, text.Escape(stop.Reason))
			}
			if stop.Slot == req.Slot {
				return &stop, nil
			}
		}
	}
	return nil, fail(Conflict, Action{Kind: ShowStatus}, "slot %d of %s is not stopped in %s", req.Slot, req.Origin, req.Region)
}
