package planning

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file lets a client's commit through only if every replicated branch can be confirmed.
//
// What the check has found stays true until the decision, because:
//  1. Only a coordinator ends a hold, and only after the decision. A handover moves the hold. If a home is failed over before the decision,
//     the holder refuses the commit by txn.HomesLabel. If that happens later, the hold is recreated before the account is promoted.
//  2. The commit names the branches that were checked. The state machine refuses it if another was registered meanwhile.
//
// A failed check asks for an abort like any client's. If another copy of the commit was decided first, that decision stands.

const (
	// commitPatience is how long a commit waits for a home that is moving or does not answer. DTM's clients do not repeat a commit.
	commitPatience = 10 * time.Second
	commitPause    = 50 * time.Millisecond
)

// unconfirmableError means that the transaction must be aborted.
type unconfirmableError struct{ error }

func unconfirmable(id txn.BranchID, cause any) error {
	return unconfirmableError{fmt.Errorf("branch %q cannot be confirmed: %v", string(id), cause)}
}

func read(req engine.Request) engine.Request {
	return engine.Request{Gid: req.Gid, Want: engine.WantAccepted, Patience: requestTimeout, Tenants: req.Tenants}
}

func hasCode(err error, code txn.Code) bool {
	refusal, isRefusal := errors.AsType[*txn.Error](err)
	return isRefusal && refusal.Code == code
}

// commit serves the Submit of a TCC transaction.
func (p *Planner) commit(ctx context.Context, req engine.Request, submit txn.Submit, next Do) (engine.Reply, error) {
	table, err := p.awaitTable(ctx)
	if err != nil {
		return engine.Reply{}, err
	}
	if !p.checksCommits(table) {
		return next(ctx, req)
	}
	giveUpAt := time.Now().Add(commitPatience)
	for pause := commitPause; ; pause = min(2*pause, time.Second) {
		stored, err := next(ctx, engine.Request{Gid: req.Gid, Want: engine.WantAccepted, Tenants: req.Tenants})
		if err != nil {
			return engine.Reply{}, err
		}
		submit.Spec.Labels = nil
		if isOpen(&stored.State) {
			submit.Spec.Labels, err = p.checkOpen(ctx, &stored.State)
		}
		if cause, mustAbort := errors.AsType[unconfirmableError](err); mustAbort {
			if err = abortCommit(ctx, req, cause, next); !hasCode(err, txn.CodeUnchecked) {
				return engine.Reply{}, err
			}
		} else if hasCode(err, txn.CodeInDoubt) {
			return engine.Reply{}, err
		} else if err == nil {
			submit.Spec.Checked = checkedDigest(&stored.State)
			req.Event = submit
			var reply engine.Reply
			if reply, err = next(ctx, req); !hasCode(err, txn.CodeUnchecked) {
				return reply, err
			}
		}
		if ctx.Err() != nil || time.Now().Add(pause).After(giveUpAt) {
			return engine.Reply{}, unplannedError{fmt.Errorf("transaction %q is not decided, because its holds could not be checked; repeat the commit: %s", string(req.Gid), err.Error())}
		}
		time.Sleep(pause)
	}
}

// checkOpen returns the labels that tell the state machine what was checked.
func (p *Planner) checkOpen(ctx context.Context, s *txn.State) (map[string]string, error) {
	owners := p.Owners() // The check uses these or later ones.
	homes := homesOf(p.Participants(), owners, s)
	labels := map[string]string{txn.HomesLabel: homeEpochs(owners, homes)}
	isBalanced, err := p.checkCommit(ctx, p.Participants(), s)
	if err != nil {
		return labels, p.unlessHomesMoved(ctx, owners, homes, err)
	}
	if !p.Owners()[slot.Of(string(s.Gid))].MayLackCommits() {
		return labels, p.checkReserved(ctx, s)
	}
	labels[txn.ComparedLabel] = "true"
	if isBalanced {
		labels[txn.BalancedLabel] = "true"
	}
	return labels, p.checkRecoveringCommit(ctx, s, isBalanced)
}

// checksCommits is false in a deployment without replicated participants, whose commits need no further read.
func (p *Planner) checksCommits(table *registry.Table) bool {
	return table != nil && !p.SkipCommitChecks && len(table.Replicated()) > 0
}

// isOpen reports whether a Submit could commit the transaction now.
func isOpen(s *txn.State) bool {
	return s.Mode == txn.ModeTCC && s.Phase == txn.PhasePrepared && !s.InDoubt && !s.Stopped
}

// checkedDigest names no branch of a transaction that was not checked, in case it opens before the Submit arrives.
func checkedDigest(s *txn.State) string {
	if !isOpen(s) {
		s = &txn.State{}
	}
	return s.BranchDigest()
}

// abortCommit returns the answer to a commit that cannot be confirmed. It has CodeUnchecked if the transaction was decided meanwhile.
func abortCommit(ctx context.Context, req engine.Request, cause error, next Do) error {
	reason := txn.Clip(cause.Error())
	req.Event, req.Want = txn.Abort{Mode: txn.ModeTCC, Reason: reason}, engine.WantDecided
	aborted, err := next(ctx, req)
	switch {
	case hasCode(err, txn.CodePhase):
		return &txn.Error{Code: txn.CodeUnchecked, Gid: req.Gid, Text: "it was decided while its commit was checked"}
	case err != nil:
		return err
	case aborted.State.InDoubt:
		return aborted.State.InDoubtError()
	}
	return &txn.Error{Code: txn.CodePhase, Gid: req.Gid, Mode: txn.ModeTCC, Phase: aborted.State.Phase, Reason: reason, Text: "it was aborted, because " + reason}
}
