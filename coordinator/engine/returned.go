package engine

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// Returned is a transaction as a region that was lost had left it, for the slot's new owner (ADR 9). What is in doubt here ends
// by it. Where it has more branches than what was committed here, the answer is txn.CodeIncomplete: their effects are to be posted.
// A commit that supersedes it is the exception; see txn.State.Supersedes.
// Where it says otherwise, or what nobody knows here, it is txn.CodeMismatch: an operator settles it.
type Returned struct {
	txn.Tick // an event that Step ignores
	Tx       record.Tx
}

// Reasons of decisions that a return brings.
const (
	reasonUndecided = "the lost region had not decided it, and nobody can any more"
)

// returned compares what a lost region says with the transaction as it is here, and ends it if it is in doubt.
func (c *Core) returned(at int64, e *entry, p *pending, theirs *record.Tx) {
	s := &e.tx.State
	if s.IsProven() && !theirs.State.Phase.Decided() { // The commit is that of another failed region.
		p.finish(answer{reply: e.reply()})
		return
	}
	isKeptCurrent := s.IsKeptStepwise() && (e.tx.KeptEpoch != 0 || !s.InDoubt)
	if isKeptCurrent && isOpenStepwise(&theirs.State) && !theirs.State.IsAheadOf(s) {
		c.returnedStepwise(at, e, p, theirs)
		return
	}
	if s.Phase != txn.PhaseNone && s.InDoubt {
		e.waiting = append(e.waiting, p)
		c.learnt(at, e, theirs)
		return
	}
	if s.Phase == txn.PhaseNone && (uncommitted(&theirs.State) || theirs.State.IsKeptStepwise()) {
		// Its tries may stand where nobody tells of them, and only the record knows where: it is aborted by that. Also where it had
		// ended: begun anew under the same gid, it would meet the cancels of then.
		e.waiting = append(e.waiting, p)
		e.slot.txs[p.req.Gid] = e
		c.live++
		c.learnt(at, e, theirs)
		return
	}
	if e.saved < e.version || s.Phase != txn.PhaseNone && !s.Phase.Decided() || mayOvertake(s, &theirs.State) {
		// What is not durable yet, or begun anew here and not decided, is no answer: the lost region asks again.
		p.finish(answer{err: ErrUnavailable})
		return
	}
	p.finish(answer{reply: e.reply(), err: differs(s, &theirs.State)})
	c.readdress(at, e, theirs.State)
}

func isOpenStepwise(s *txn.State) bool { return s.Mode.IsStepwise() && !s.Phase.Decided() }

// returnedStepwise takes back a global saga or workflow that is undecided on both sides, if the returned record adds no progress.
//
// The returned record ends a doubt, unless it is from an earlier loss. It proves that the failed region still ran the transaction
// through the arbiter, so the record here is current. An abort instead could refund a saga whose irreversible step has run.
func (c *Core) returnedStepwise(at int64, e *entry, p *pending, theirs *record.Tx) {
	e.waiting = append(e.waiting, p)
	effects := []txn.Effect{txn.Answer{Milestone: txn.Accepted}}
	if isCurrent := !theirs.State.InDoubt && theirs.KeptEpoch >= e.tx.KeptEpoch; e.tx.State.InDoubt && isCurrent {
		e.tx.State.InDoubt = false
		given(&e.tx.State)
		effects = slices.Insert(effects, 0, txn.Effect(txn.Save{}))
	}
	c.perform(at, e, effects)
}

// learnt ends a doubt by the record of the region that was lost: it has every branch.
func (c *Core) learnt(at int64, e *entry, theirs *record.Tx) {
	if e.tx.State.AbortWithheld() && !theirs.State.Phase.Commit() {
		// The retry may have run branches that their record lacks or skips. The failed region cancels any that only it knows.
		c.step(at, e, txn.Resolve{At: at, Epoch: e.slot.epoch, Reason: cmp.Or(theirs.State.Reason, e.tx.State.Reason),
			Cause:      cmp.Or(theirs.State.Labels[txn.CauseLabel], txn.CauseUnspecified),
			ByOperator: theirs.State.Labels[txn.OperatorLabel] != "" && !e.tx.State.IsProven()}, nil)
		return
	}
	if theirs.State.Phase.Decided() {
		c.overrule(at, e, theirs.Closed)
		return
	}
	if isOpenStepwise(&theirs.State) && (theirs.State.IsKeptStepwise() || e.tx.State.IsKeptStepwise()) {
		c.keepReturned(at, e, theirs)
		return
	}
	known := e.tx.State
	e.tx.State = theirs.State
	e.tx.State.Gid, e.tx.State.Epoch, e.tx.State.InDoubt, e.tx.State.Stopped = known.Gid, e.slot.epoch, true, false
	e.tx.State = txn.Reloaded(e.tx.State)
	e.isInherited = true
	given(&e.tx.State)
	c.step(at, e, txn.Resolve{At: at, Epoch: e.slot.epoch, Reason: reasonUndecided}, nil)
}

// mayOvertake reports whether posting a failed region's record now could put its version of a branch in place of the owner's.
func mayOvertake(here, theirs *txn.State) bool {
	if here.Phase != txn.PhaseCommitting || here.MayLackBranches() || len(missing(here, theirs)) == 0 {
		return false
	}
	return slices.ContainsFunc(here.Branches, func(own txn.Branch) bool {
		return !own.Message && own.Two.Status == txn.OpPending &&
			slices.ContainsFunc(theirs.Branches, func(b txn.Branch) bool { return b.ID == own.ID && !bytes.Equal(b.Payload, own.Payload) })
	})
}

// uncommitted says that a lost region had a transaction with branches and had not committed it.
func uncommitted(s *txn.State) bool {
	return !s.Phase.Commit() && s.Phase != txn.PhaseNone && len(s.Branches) > 0
}

// differs says how what a lost region has of a transaction and what stands here do not go together; nil when they do.
func differs(here, theirs *txn.State) error {
	refuse := func(code txn.Code, text string) error {
		return &txn.Error{Code: code, Gid: theirs.Gid, Mode: theirs.Mode, Phase: here.Phase, Text: text}
	}
	switch step, isUncompensated := here.UncompensatedStep(theirs); {
	case here.Phase == txn.PhaseNone && theirs.Phase.Commit():
		return refuse(txn.CodeMismatch, "the lost region had committed it, and it is not known here")
	case here.Phase == txn.PhaseNone:
		return nil
	case theirs.Phase.Decided() && here.Phase.Decided() && here.Phase.Commit() != theirs.Phase.Commit():
		return refuse(txn.CodeMismatch, "it is "+here.Phase.String()+" here, and the lost region had it "+theirs.Phase.String())
	case isUncompensated:
		return refuse(txn.CodeMismatch, "it is aborted here without compensating step "+string(step)+", which the lost region may have run")
	case here.Phase.Commit() && refusedOne(theirs):
		return refuse(txn.CodeMismatch, "it is committed here, and a branch of it was refused in the lost region")
	case here.Phase.Commit() && len(missing(here, theirs)) > 0 && !here.Supersedes(theirs):
		return refuse(txn.CodeIncomplete, "it is committed here without branches that the lost region has")
	}
	return nil
}

func refusedOne(s *txn.State) bool {
	return slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return b.One.Status == txn.OpRefused })
}

// missing are the branches of theirs that here does not have.
func missing(here, theirs *txn.State) (out []txn.BranchID) {
	have := map[txn.BranchID]bool{}
	for i := range here.Branches {
		have[here.Branches[i].ID] = true
	}
	for i := range theirs.Branches {
		if !have[theirs.Branches[i].ID] {
			out = append(out, theirs.Branches[i].ID)
		}
	}
	return out
}
