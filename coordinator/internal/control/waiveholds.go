package control

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/holdwaiver"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// WaiveHoldsRequest lets a failed region's accounts spend although a surviving coordinator has not reported its holds on them.
type WaiveHoldsRequest struct {
	From string `json:"from"`
	// ConfirmRegion repeats From.
	ConfirmRegion string `json:"confirm_region"`
	Why           string `json:"why"`
	DryRun        bool   `json:"dry_run,omitempty"`
}

// WaivedHolds counts the slots that the waiver covers.
type WaivedHolds struct {
	Slots int `json:"slots"`
}

// WaiveHolds records a waiver for the slots that are now failed over from a region.
func (s Failovers) WaiveHolds(ctx context.Context, a Actor, req WaiveHoldsRequest) (*WaivedHolds, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	if err := knownRegions(&dep, req.From); err != nil {
		return nil, err
	}
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	failed, epochs := dep.Index(req.From), map[int]slot.Epoch{}
	for n, o := range owners {
		if o.Lost.Region() == failed || o.Forced() && o.Seal != nil && o.Seal.Epoch.Region() == failed {
			epochs[n] = o.Epoch
		}
	}
	out := &WaivedHolds{len(epochs)}
	switch {
	case len(epochs) == 0:
		return nil, fail(Conflict, Action{Kind: ShowStatus}, "no slot is failed over from %s; nothing was written", req.From)
	case req.DryRun:
		return out, nil
	case req.ConfirmRegion != req.From:
		return nil, fail(ConsentRequired, Action{}, "type the failed region's name to let its accounts spend money that may be reserved; nothing was written").in("confirm_region")
	}
	description := fmt.Sprintf("%s: the accounts of %d slots of %s may spend without unreported holds", req.Why, len(epochs), req.From)
	return out, s.audited(ctx, a, "waive-holds", description, func() error { return holdwaiver.Grant(ctx, s.Arbiter, req.From, epochs) })
}
