package place

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// policyRow is a participant's fence with its at-risk policy.
type policyRow struct {
	Slot   int `json:"slot"`
	Policy struct {
		Risk string `json:"risk"`
	} `json:"policy"`
}

// liftStalePolicies lifts the at-risk policies that a handover has brought along, although every failed region has recovered.
// A database that was promoted late can release a slot before its own region has lifted the policy.
//
// A policy protects only against commits that a failed region has yet to hand back. Owners that include a move also include every
// earlier failover, so they show whether such commits remain. A later failover raises the epoch, and the participant then lifts nothing.
func (p *Place) liftStalePolicies(ctx context.Context, endpoint string, moves []engine.Move, owners *slot.Map) error {
	if len(moves) == 0 || owners == nil || len(owners.Unrecovered()) > 0 {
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
	rows = slices.DeleteFunc(rows, func(row policyRow) bool { return row.Policy.Risk == "" })
	var stale []home
	for _, m := range moves {
		hasPolicy := slices.ContainsFunc(rows, func(row policyRow) bool { return row.Slot == m.Slot })
		if hasPolicy && owners[m.Slot].Epoch == m.Owner.Epoch {
			stale = append(stale, home{Slot: m.Slot, Epoch: m.Owner.Epoch})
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
