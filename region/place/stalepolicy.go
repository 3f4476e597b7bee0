package place

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// policyRow is a participant's fence with its at-risk policy.
type policyRow struct {
	home
	Policy struct {
		Risk string `json:"risk"`
	} `json:"policy"`
}

// liftStalePolicies lifts the at-risk policies that a handover has brought along, although every failed region has recovered.
// A database that was promoted late can release a slot before its own region has lifted the policy.
//
// A policy protects only against commits that a failed region has yet to hand back. Owners that have a fence's epoch also include every
// failover before it, so they show whether such commits remain. A later failover raises the epoch, and the participant then lifts nothing.
func (p *Place) liftStalePolicies(ctx context.Context, endpoint string, owners *slot.Map) error {
	if len(owners.Unrecovered()) > 0 {
		return nil
	}
	raw, err := p.get(ctx, endpoint, protocol.Policy)
	if protocol.HasStatus(err, http.StatusNotFound, http.StatusMethodNotAllowed) { // The route is optional.
		return nil
	}
	var rows []policyRow
	if err == nil {
		err = json.Unmarshal(raw, &rows)
	}
	if err != nil {
		return fmt.Errorf("read the at-risk policies: %w", err)
	}
	var stale []home
	for _, row := range rows {
		if row.Policy.Risk == "" || row.Slot < 0 || row.Slot >= slot.Count {
			continue
		}
		owner := owners[row.Slot]
		// adoptForced lifts the policy of a promoted slot itself, after it has closed the lost epochs.
		isHandedOver := owner.Region == p.cfg.Self && owner.Status == slot.Active && !owner.Forced()
		if isHandedOver && owner.Epoch == row.Epoch {
			stale = append(stale, row.home)
		}
	}
	if len(stale) == 0 {
		return nil
	}
	if _, err := p.post(ctx, endpoint, protocol.Risk, taken(stale)); err != nil {
		return fmt.Errorf("lift the at-risk policies of %d slots: %w", len(stale), err)
	}
	return nil
}
