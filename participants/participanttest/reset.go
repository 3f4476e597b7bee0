package participanttest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/checkfence"
)

// This file undoes the multi-region checks, whose epochs would refuse every coordinator.

// ResetFences repairs a participant that an earlier check with a RegionURL has fenced, and returns the number of slots reset.
// It needs only the target's RegionURL and certificates. It refuses a participant that a deployment uses.
func ResetFences(ctx context.Context, target Target) (int, error) {
	target.Try, target.Confirm, target.Cancel = target.RegionURL, target.RegionURL, target.RegionURL
	r, err := newRun(ctx, target)
	if err != nil {
		return 0, err
	}
	defer r.close()
	return r.reset(func(int) bool { return true })
}

// raisedSlots returns the slots that are at a region's epoch.
func (r *run) raisedSlots() ([]int, error) {
	raw, err := r.regionOK(http.MethodGet, "/lockstep/state", nil)
	if err != nil {
		return nil, fmt.Errorf("read the fences: %w", err)
	}
	var homes []barrier.Home
	if err := json.Unmarshal(raw, &homes); err != nil {
		return nil, fmt.Errorf("read the fences: %w", err)
	}
	epochs := map[int]int64{}
	for _, home := range homes {
		epochs[home.Slot] = home.Epoch
	}
	raised, err := checkfence.Raised(epochs)
	return slices.Sorted(maps.Keys(raised)), err
}

// protectFences keeps the run out of slots that are raised already. The function it returns resets those that the run raised.
func (r *run) protectFences() (restore func(), err error) {
	earlier, err := r.raisedSlots()
	if err != nil {
		return nil, fmt.Errorf("%w; nothing was changed", err)
	}
	for _, n := range earlier {
		r.raised[n] = true
	}
	return func() {
		r.ctx = context.WithoutCancel(r.ctx) // An interrupted run cleans up too. The client's timeout still applies.
		if _, err := r.reset(func(n int) bool { return r.raised[n] && !slices.Contains(earlier, n) }); err != nil {
			r.report.Warning = fmt.Sprintf("the checked slots still refuse coordinators, so do not deploy this database: %v", err)
		} else if len(earlier) > 0 {
			r.report.Warning = fmt.Sprintf("%d slots were fenced before this check. If an earlier check did that, run it with --reset-fences", len(earlier))
		}
	}, nil
}

// reset resets the raised slots that are selected, and verifies the result.
func (r *run) reset(selected func(slot int) bool) (int, error) {
	pending := func() ([]int, error) {
		slots, err := r.raisedSlots()
		return slices.DeleteFunc(slots, func(n int) bool { return !selected(n) }), err
	}
	slots, err := pending()
	if err != nil || len(slots) == 0 {
		return 0, err
	}
	request, err := json.Marshal(map[string]any{"do": "reset", "slots": slots})
	if err != nil {
		return 0, err
	}
	if _, err := r.regionOK(http.MethodPost, "/lockstep/repair", request); err != nil {
		return 0, fmt.Errorf("reset the slots %v: %w", slots, err)
	}
	left, err := pending()
	if err == nil && len(left) > 0 {
		err = fmt.Errorf("the slots %v are still fenced after their reset", left)
	}
	return len(slots), err
}
