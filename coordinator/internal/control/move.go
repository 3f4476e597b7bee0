package control

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// NoReason is recorded in the audit if the operator gives no reason.
const NoReason = "not given"

// MoveRequest describes a planned move of slots.
type MoveRequest struct {
	// Kind is handover, failback or drill.
	Kind failover.Kind `json:"kind"`
	From string        `json:"from"`
	To   string        `json:"to"`
	// Slots is a list such as 0-31,40. By default all of From's slots move, or for a failback those that To owned first.
	Slots          string   `json:"slots,omitempty"`
	Batch          int      `json:"batch,omitempty"`
	DeadlineMillis int64    `json:"deadline_ms,omitempty"`
	PauseMillis    int64    `json:"pause_ms,omitempty"`
	HoldMillis     int64    `json:"hold_ms,omitempty"`
	MaxLagMillis   int64    `json:"max_lag_ms,omitempty"`
	Waive          []string `json:"waive,omitempty"`
	Why            string   `json:"why,omitempty"`

	trialBatch int
}

// DefaultMove returns a handover with the default settings.
func DefaultMove() MoveRequest {
	return MoveRequest{Kind: failover.Handover, Batch: failover.DefaultBatch, DeadlineMillis: failover.DefaultDeadline.Milliseconds(),
		PauseMillis: time.Second.Milliseconds(), MaxLagMillis: (5 * time.Second).Milliseconds(), Why: NoReason}
}

// automaticMove returns the settings of a handover that no operator watches. A target that cannot serve delays only the trial batch.
func automaticMove() MoveRequest {
	move := DefaultMove()
	move.trialBatch, move.Batch, move.PauseMillis = failover.DefaultBatch, 160, 0
	return move
}

// MovePlan is a planned move with its preflight.
type MovePlan struct {
	Plan   failover.Plan `json:"plan"`
	Hash   string        `json:"hash"`
	Checks []Check       `json:"checks"`
	Passed bool          `json:"passed"`
}

// Err returns an error if the preflight failed.
func (p *MovePlan) Err() error {
	if p.Passed {
		return nil
	}
	return fail(PreflightFailed, Action{Kind: ShowStatus}, "the preflight failed; nothing was moved")
}

func shortHash(p *failover.Plan) string { return p.Hash()[:16] }

func newOperationID() string { return uuid.NewString()[:13] }

// PlanMove plans a move and runs its preflight. It changes nothing.
func (s Moves) PlanMove(ctx context.Context, a Actor, req MoveRequest) (*MovePlan, error) {
	if !slices.Contains([]failover.Kind{failover.Handover, failover.Failback, failover.Drill}, req.Kind) {
		return nil, invalid("kind", "%q is not handover, failback or drill", req.Kind)
	}
	slots, err := s.slotsToMove(ctx, req)
	if err != nil {
		return nil, err
	}
	if isAutomatic := req.trialBatch > 0; isAutomatic {
		if req.Batch, err = s.fitBatch(ctx, slots, req.Batch); err != nil {
			return nil, err
		}
	}
	p := failover.Plan{ID: newOperationID(), Kind: req.Kind, From: req.From, To: req.To, Slots: slots, Batch: req.Batch, TrialBatch: req.trialBatch,
		DeadlineMillis: req.DeadlineMillis, PauseMillis: req.PauseMillis, HoldMillis: req.HoldMillis, Who: s.nameOf(a)}
	if !slices.Contains(req.Waive, "lag") {
		p.MaxLagMillis = req.MaxLagMillis
	}
	if err := p.Check(); err != nil {
		return nil, &Error{Code: Invalid, Err: err}
	}
	req.Slots = SlotList(slots)
	checks, err := s.monitor.Preflight(ctx, req)
	if err != nil {
		return nil, err
	}
	p.Why = withWaivers(req.Why, checks)
	return &MovePlan{Plan: p, Hash: shortHash(&p), Checks: checks, Passed: Passed(checks)}, nil
}

func (s Moves) slotsToMove(ctx context.Context, req MoveRequest) ([]int, error) {
	selected, err := parseSlots(req.Slots)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	slots := selected.ownedBy(owners, req.From)
	if req.Kind != failover.Failback {
		return slots, nil
	}
	var first *[slot.Count]string
	if first, err = s.Arbiter.FirstOwners(ctx); err != nil {
		return nil, err
	}
	var back, foreign []int
	for _, n := range slots {
		if first[n] == req.To {
			back = append(back, n)
		} else {
			foreign = append(foreign, n)
		}
	}
	switch {
	case len(foreign) > 0 && selected != nil:
		return nil, fail(Invalid, Action{Kind: HandOver, From: req.From, To: req.To, Slots: SlotList(foreign)}, "%s were not %s's first; leave them out, or hand them over", SlotList(foreign), req.To).in("slots")
	case len(foreign) > 0 && len(back) == 0:
		return nil, invalid("", "slots: none of the slots of %s originally belonged to %s", req.From, req.To)
	}
	return back, nil
}

// StartMove plans a move again and records it. Nothing moves before Drive. planned, if not nil, receives the plan even if its preflight fails.
// If hash is not empty, the plan must have that hash.
func (s Moves) StartMove(ctx context.Context, a Actor, req MoveRequest, hash string, planned func(*MovePlan)) (*Operation, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	p, err := s.PlanMove(ctx, a, req)
	if err != nil {
		return nil, err
	}
	if planned != nil {
		planned(p)
	}
	if err := p.Err(); err != nil {
		return nil, err
	}
	if hash != "" && hash != p.Hash {
		return nil, fail(PlanChanged, Action{}, "the plan is now %s, not %s, because slot ownership changed; nothing was moved", p.Hash, hash).in("plan")
	}
	if err := s.authorizeIn(ctx, a, req.To); err != nil {
		return nil, err
	}
	if err := s.forgetMovedHomes(ctx, &p.Plan); err != nil {
		return nil, fail(Unavailable, checkArbiter, "could not record the slots' new home; no slot was moved: %w", err)
	}
	op := s.operation(a, p.Plan.ID)
	return op, op.start(ctx, p.Plan, nil)
}
