package planning

import (
	"context"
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
