package control

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/replica"
)

// AbandonRequest gives up the unreplicated transactions of a failed region whose disks are gone.
type AbandonRequest struct {
	From string `json:"from"`
	// ConfirmRegion repeats From.
	ConfirmRegion string `json:"confirm_region"`
	Why           string `json:"why"`
	DryRun        bool   `json:"dry_run,omitempty"`
}

// Abandoned counts the slots whose recovery ends.
type Abandoned struct {
	Slots int `json:"slots"`
	// Loss is nil if there are no such slots.
	Loss *Loss `json:"loss,omitempty"`

	changes []arbiter.Change
}

// Abandon ends the recovery of every slot that was taken from a region. With ConsentRequired and Incomplete it also returns the count.
func (s Recovery) Abandon(ctx context.Context, a Actor, req AbandonRequest) (*Abandoned, error) {
	if err := s.authorize(a); err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	index := dep.Index(req.From)
	if index == 0 {
		return nil, invalid("from", "%q is not one of the regions %v", req.From, dep.Regions)
	}
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	var changes []arbiter.Change
	for n, owner := range owners {
		if owner.LostBy(index) == 0 {
			continue
		}
		settled, err := owner.Recovered(index)
		if err != nil {
			return nil, fail(Busy, Action{Kind: Resume}, "slot %d: %w", n, err)
		}
		changes = append(changes, arbiter.Change{Slot: n, From: owner, To: settled})
	}
	out := &Abandoned{Slots: len(changes), changes: changes}
	if len(changes) > 0 {
		if out.Loss, err = s.lossOf(ctx, index, changes); err != nil {
			return nil, err
		}
	}
	switch {
	case req.DryRun:
		return out, nil
	case req.ConfirmRegion != req.From:
		return out, fail(ConsentRequired, Action{}, "type the region's name to give up what it alone had; nothing was written").in("confirm_region")
	}
	if err := s.audited(ctx, a, "settle", fmt.Sprintf("%s: the unreplicated transactions of %d slots of %s are declared lost", req.Why, len(changes), req.From), func() error {
		if err := s.recordLoss(ctx, a, req.From, out.Loss); err != nil {
			return err
		}
		return s.changeOwners(ctx, changes)
	}); err != nil {
		return out, fail(Incomplete, Action{}, "%w", err)
	}
	return out, nil
}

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
	if err := s.authorize(a); err != nil {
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
