package planning

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps a deposed region that still runs from acting on what it has read.

// confirmingAbsence returns next, except that "no such transaction" needs the arbiter's confirmation. A new owner may have committed it.
func (p *Planner) confirmingAbsence(next Do) Do {
	if p.ConfirmOwners == nil {
		return next
	}
	return func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		owners := p.Owners()
		reply, err := next(ctx, req)
		if isAbsent := err == nil && reply.State.Phase == txn.PhaseNone || hasCode(err, txn.CodeNotFound); isAbsent && owners != nil {
			if doubt := p.ConfirmOwners(ctx, owners, slot.Of(string(req.Gid))); doubt != nil {
				return engine.Reply{}, unplannedError{doubt}
			}
		}
		return reply, err
	}
}

// unlessHomesMoved returns the failure of a commit check. One that would abort the transaction needs the arbiter's confirmation,
// because a deposed home lacks the holds that the client has made at the new one.
func (p *Planner) unlessHomesMoved(ctx context.Context, owners *slot.Map, homes []*home, failure error) error {
	if _, mustAbort := errors.AsType[unconfirmableError](failure); !mustAbort || p.ConfirmOwners == nil {
		return failure
	}
	var slots []int
	for _, h := range homes {
		for _, b := range h.query.Branches {
			slots = append(slots, b.Slot)
		}
	}
	if doubt := p.ConfirmOwners(ctx, owners, slots...); doubt != nil {
		return fmt.Errorf("confirm the homes of its accounts: %w", doubt)
	}
	return failure
}

// homeEpochs returns the value of txn.HomesLabel for holds that are read at these owners.
func homeEpochs(owners *slot.Map, homes []*home) string {
	var pairs []string
	for _, h := range homes {
		for _, b := range h.query.Branches {
			pairs = append(pairs, fmt.Sprintf("%d:%d", b.Slot, owners[b.Slot].Epoch))
		}
	}
	return strings.Join(pairs, " ")
}
