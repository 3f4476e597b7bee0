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

// confirmingLocalAnswers returns next, except that an answer which a new owner may have made false needs the arbiter's confirmation.
func (p *Planner) confirmingLocalAnswers(next Do) Do {
	if p.ConfirmOwners == nil {
		return next
	}
	return func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		owners := p.Owners()
		reply, err := next(ctx, req)
		isAbsent := err == nil && reply.State.Phase == txn.PhaseNone || hasCode(err, txn.CodeNotFound)
		var doubt error
		switch {
		case owners == nil:
		case isAbsent:
			doubt = p.confirmAbsent(ctx, owners, req.Gid, next)
		case isWorkflowProgress(req, &reply.State), isStoppedUndecided(&reply.State, err):
			doubt = p.ConfirmOwners(ctx, owners, slot.Of(string(req.Gid)))
		}
		if doubt != nil {
			return engine.Reply{}, unplannedError{doubt}
		}
		return reply, err
	}
}

// confirmAbsent has the holder adopt a message that only the arbiter has. The client's next request then finds it.
func (p *Planner) confirmAbsent(ctx context.Context, owners *slot.Map, gid txn.Gid, next Do) error {
	message, err := p.ConfirmAbsent(ctx, owners, gid)
	if err != nil || message == nil {
		return err
	}
	_, err = next(ctx, engine.Request{Gid: gid, Event: engine.Adopt{Tx: *message}, Want: engine.WantAccepted})
	if isKnownByNow := hasCode(err, txn.CodeMismatch); err != nil && !isKnownByNow {
		return fmt.Errorf("recover the submitted message from the arbiter: %w", err)
	}
	return errors.New("the submitted message has just been recovered from the arbiter; repeat the request")
}

// isWorkflowProgress reports whether a client will run every step that an answer lacks. A new owner may have failed the workflow
// since, and would not compensate such a step.
func isWorkflowProgress(req engine.Request, stored *txn.State) bool {
	_, isPrepare := req.Event.(txn.Prepare)
	return isPrepare && stored.Mode == txn.ModeWorkflow && !stored.Phase.Decided()
}

// isStoppedUndecided reports whether DTM's clients read an answer as a failure, although a new owner may have resumed the transaction.
func isStoppedUndecided(stored *txn.State, err error) bool {
	if refusal, isRefusal := errors.AsType[*txn.Error](err); isRefusal {
		return refusal.Stopped && !refusal.Phase.Decided()
	}
	return stored.Stopped && !stored.Phase.Decided()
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
