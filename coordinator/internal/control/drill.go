package control

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// A forced drill takes slots from a healthy region as if it had failed. That region's records then show what a real failure would have lost.

// DrillPlan is a forced drill with its preflight. Failover is nil if the preflight failed.
type DrillPlan struct {
	MovePlan
	Failover *FailoverPlan
}

// PlanForcedDrill changes nothing.
func (s Failovers) PlanForcedDrill(ctx context.Context, a Actor, move MoveRequest) (*DrillPlan, error) {
	if move.Slots == "" {
		return nil, invalid("slots", "a forced drill wants the slots named: payments in them are put off, and what was not replicated is handed back after it")
	}
	checks, err := s.monitor.Preflight(ctx, move)
	if err != nil {
		return nil, err
	}
	out := &DrillPlan{MovePlan: MovePlan{Checks: checks, Passed: Passed(checks)}}
	if !out.Passed {
		return out, nil
	}
	req := &FailoverRequest{From: move.From, To: move.To, AtRisk: slot.Block, Slots: move.Slots, Why: move.Why, ScanMillis: DefaultScan.Milliseconds()}
	state := s.readState(ctx, req)
	if state.err != nil {
		return nil, state.err
	}
	out.Failover, err = s.planFailover(ctx, a, req, state, failover.Rehearsed)
	return out, err
}

// StartForcedDrill plans a drill again and records it. planned receives the plan even if its preflight fails.
func (s Failovers) StartForcedDrill(ctx context.Context, a Actor, move MoveRequest, planned func(*DrillPlan)) (*Operation, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	p, err := s.PlanForcedDrill(ctx, a, move)
	if err != nil {
		return nil, err
	}
	planned(p)
	if err := p.Err(); err != nil {
		return nil, err
	}
	if err := s.authorizeIn(ctx, a, move.To); err != nil {
		return nil, err
	}
	op := s.moves.operation(a, p.Failover.Plan.ID)
	return op, op.start(ctx, p.Failover.Plan, nil)
}

// DrillLoss is what a real failure would have lost.
type DrillLoss struct {
	// DecidedAt holds the times of the unreplicated decisions, in Unix milliseconds.
	DecidedAt []int64
	// TakenOver counts the transactions that no other region knew.
	TakenOver int
}

// drillRecoveryMax is how long the healthy region may take to hand back its transactions.
const drillRecoveryMax = 2 * time.Minute

// MeasureDrill completes the recovery of a drill's slots and reports the loss. The slots stay in the target.
func (s Failovers) MeasureDrill(ctx context.Context, a Actor, p *failover.Plan) (*DrillLoss, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	taken, refused := map[string]bool{}, map[string]error{}
	for deadline := time.Now().Add(drillRecoveryMax); ; {
		owners, err := s.owners(ctx)
		if err != nil {
			return nil, err
		}
		recovering := slices.DeleteFunc(slices.Clone(p.Slots), func(n int) bool { return owners[n].Lost == 0 })
		if len(recovering) == 0 {
			break
		}
		var diverged []place.Diverged
		if status := s.region(ctx, p.From).Status; status != nil {
			diverged = status.Diverged
		}
		if time.Now().After(deadline) {
			return nil, fail(Incomplete, Action{Kind: ListDivergence}, "%w", notHandedBack(p.From, len(recovering), diverged, refused))
		}
		for _, d := range diverged {
			if taken[d.Gid] {
				continue
			}
			q := url.Values{"gid": {d.Gid}, "decision": {"commit"}, "reason": {"drill " + p.ID + ": the source region had committed it"}}
			if refused[d.Gid] = s.Regions.Call(ctx, p.From, http.MethodPost, "/v1/transaction/resolve?"+q.Encode(), &json.RawMessage{}); refused[d.Gid] == nil {
				taken[d.Gid] = true
			}
		}
		if err := delay.Sleep(ctx, 200*time.Millisecond); err != nil {
			return nil, err
		}
	}
	loss := &DrillLoss{TakenOver: len(taken)}
	return loss, s.eachDivergence(ctx, p.From, true, func(d *replica.DivergenceInfo) {
		if i := slices.Index(p.Slots, d.Slot); i >= 0 && d.Origin == p.From && d.Epoch == p.Loss.Epochs[i] && d.Decided != "" && d.Kind == "decision" {
			loss.DecidedAt = append(loss.DecidedAt, d.DecidedAt)
		}
	})
}

// notHandedBack names the transactions that keep a drill's slots from recovering.
func notHandedBack(from string, slots int, left []place.Diverged, refused map[string]error) error {
	err := fmt.Errorf("region %s has not returned its records of %d slots", from, slots)
	for _, d := range left {
		err = fmt.Errorf("%w\n  slot %d, %s: %s", err, d.Slot, d.Gid, d.Why)
		if r := refused[d.Gid]; r != nil {
			err = fmt.Errorf("%w; it is not resolved: %w", err, r)
		}
	}
	return err
}
