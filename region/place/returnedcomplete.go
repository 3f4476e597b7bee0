package place

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file hands back a slot after a complete failover. The owner has had every decision, but may have forgotten it since.
// It would then abort an undecided record of a commit, and take a decided one for a lost commit.

func lostNothing(o slot.Owner) bool { return o.Strict && !o.MayLackCommits() }

// isStillRunning reports whether the owner runs an undecided transaction with all the branches of a returned one.
func isStillRunning(here, returned *txn.State) bool {
	isUndecided := !here.Phase.Decided() && !returned.Phase.Decided()
	return isUndecided && !here.InDoubt && here.Mode == returned.Mode && !knowsMore(returned, here)
}

// onlyPastSeal drops what the other regions have. From an old etcd, it would reopen a transaction whose finish has expired.
func onlyPastSeal(seal *slot.Seal, rows []engine.Row, events []record.Event) ([]engine.Row, []record.Event) {
	return slices.DeleteFunc(rows, func(r engine.Row) bool { return !isPast(seal, r.DecisionEpoch, r.Decision) }),
		slices.DeleteFunc(events, func(e record.Event) bool { return !isPast(seal, e.Epoch, e.Head) })
}

func isPast(seal *slot.Seal, epoch uint64, head record.Head) bool {
	return seal != nil && slot.Epoch(epoch) == seal.Epoch && head.Seq > seal.Seq
}

// endWithoutOwner deals with a record that the owner still runs, has finished or may have forgotten. Any other must go to the owner.
func (p *Place) endWithoutOwner(ctx context.Context, m engine.Move, tx *record.Tx) (isHandled bool, _ error) {
	readCtx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	stored, err := p.Forward(readCtx, m.Owner.Region, engine.Request{Gid: tx.State.Gid, Want: engine.WantAccepted, Border: true})
	switch here := &stored.State; {
	case err != nil:
		return false, fmt.Errorf("read %q in %s: %w", string(tx.State.Gid), m.Owner.Region, err)
	case here.Phase == txn.PhaseNone:
		if mayHave, err := p.mayHaveExpired(readCtx, m, tx); err != nil || !mayHave {
			return false, err
		}
		p.cfg.Log.Warn("a record from before the failover is not handed back, because its outcome may have expired", "gid", tx.State.Gid, "phase", tx.State.Phase.String())
	case isStillRunning(here, &tx.State):
	case !here.Phase.Finished(), tx.State.Phase.Commit() && !here.Phase.Commit():
		return false, nil
	case !knowsMore(&tx.State, here):
	case !here.Phase.Commit():
		err = p.cfg.Cancel(ctx, m, tx)
	case stored.Trimmed:
	case here.Supersedes(&tx.State):
		err = p.endSuperseded(ctx, m, tx, here)
	default: // The owner reports the difference.
		return false, nil
	}
	return true, p.worked(m, tx, err)
}

// mayHaveExpired is false if the arbiter proves that the owner never had a decision. Such a record may name tries at a pinned
// participant, which only its abort releases.
func (p *Place) mayHaveExpired(ctx context.Context, m engine.Move, tx *record.Tx) (bool, error) {
	if tx.State.Phase.Decided() && !isPast(p.Lost(m.Slot), tx.DecisionEpoch, tx.Decision) {
		return true, nil
	}
	decisions, err := p.cfg.Arbiter.DecisionsFor(ctx, m.Slot, []string{string(tx.State.Gid)})
	if err != nil {
		return false, err
	}
	roster, _, err := p.cfg.Arbiter.Roster(ctx) // Unless it says Trimmed now, no decision was removed before that read.
	// A wrong clock can only stop the recovery at a commit. It never leads to an abort, because the age of an undecided record is not used.
	isRecentCommit := tx.State.Phase.Commit() && time.Since(time.UnixMilli(tx.State.BegunAt)) < p.cfg.OutcomesLast
	return len(decisions) > 0 || !roster.IsOut(p.cfg.Self) || roster.Regions[p.cfg.Self].Trimmed && !isRecentCommit, err
}
