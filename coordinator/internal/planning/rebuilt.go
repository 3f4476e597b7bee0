package planning

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file serves an operator's commit. For a rebuilt transaction, it collects the facts that judgeRebuilt needs.

// commitForOperator commits a transaction in doubt if its checks pass.
func (p *Planner) commitForOperator(ctx context.Context, req engine.Request, decision txn.Resolve, next Do) (engine.Reply, error) {
	decision, err := p.checkOperatorCommit(ctx, req.Gid, decision, next)
	if err != nil {
		return engine.Reply{}, err
	}
	req.Event = decision
	reply, err := next(ctx, req)
	isResumed := reply.State.IsKeptStepwise() && !reply.State.InDoubt
	if err == nil && !reply.State.Phase.Decided() && !isResumed { // An older holder takes restored branches for a read.
		return engine.Reply{}, unplannedError{errors.New("nothing was decided, because the coordinator that holds its slot is of an older release; upgrade it, and repeat the command")}
	}
	return reply, err
}

// PreviewCommit returns the refusal that the checks would give an operator's commit.
func (p *Planner) PreviewCommit(ctx context.Context, gid txn.Gid, next Do) error {
	_, err := p.checkOperatorCommit(ctx, gid, txn.Resolve{Commit: true, ByOperator: true}, next)
	return err
}

// checkOperatorCommit returns the decision as the engine must get it.
func (p *Planner) checkOperatorCommit(ctx context.Context, gid txn.Gid, decision txn.Resolve, next Do) (txn.Resolve, error) {
	table, err := p.awaitTable(ctx)
	if err != nil || !p.checksCommits(table) {
		return decision, err
	}
	stored, err := next(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
	switch s := &stored.State; {
	case err != nil:
	case s.Phase == txn.PhaseNone: // It could be rebuilt before the decision arrives, and then commit unchecked.
		err = &txn.Error{Code: txn.CodeNotFound, Gid: gid, Text: "no such transaction"}
	case !s.AwaitsPayloads():
		err = p.checkStoredCommit(ctx, s, true)
	case !decision.Unverified && s.Mode == txn.ModeTCC:
		decision.Restored, err = p.checkRebuilt(ctx, s)
	}
	return decision, err
}

// readSurvivors asks every replicated database for its entries of a gid.
func (p *Planner) readSurvivors(ctx context.Context, gid txn.Gid) (found survivors, _ error) {
	owners := p.Owners()
	databases := survivingDatabases(p.Participants(), owners, &txn.State{Gid: gid})
	for _, h := range databases {
		h.query.Describe = true
	}
	answered, err := p.askDatabases(ctx, owners, slices.Clone(databases))
	if err != nil {
		return found, err
	}
	found = survivorsOf(answered)
	for _, h := range databases {
		if !slices.Contains(answered, h) {
			found.silent = h.participant.Name + " in " + h.region
		}
	}
	return found, nil
}

// warnOfRebuilt returns the warnings for an operator's commit of a rebuilt transaction.
func (p *Planner) warnOfRebuilt(ctx context.Context, s *txn.State) []string {
	warnings := []string{"it was rebuilt from its surviving holds, and Lockstep has no payloads of other branches; " +
		"it could not check that the transaction has all of its branches, or that the missing ones have funds"}
	if !s.AwaitsPayloads() || !p.checksCommits(p.Participants()) {
		return warnings
	}
	switch found, err := p.readSurvivors(ctx, s.Gid); {
	case err != nil: // Only an unverified commit gets this far without an answer.
		return append(warnings, "its accounts and amounts could not be read: "+err.Error())
	case slices.ContainsFunc(found.entries, func(e survivingEntry) bool { return e.ByClient }):
		return append(warnings, fmt.Sprintf("a client has made its holds, and may have altered its request. The commit posts this version: %s", found))
	}
	return warnings
}

// checkRebuilt returns the branches to commit, or nil if the transaction may commit by its ids.
func (p *Planner) checkRebuilt(ctx context.Context, s *txn.State) (*txn.Restored, error) {
	table, owners := p.Participants(), p.Owners()
	facts, err := p.readSurvivors(ctx, s.Gid)
	if err != nil {
		return nil, err
	}
	restored, err := judgeRebuilt(s, facts)
	if err == nil && restored != nil {
		err = checkVersions(table, restored.Branches)
	}
	if err != nil {
		return nil, refuseRebuilt(s, fmt.Sprintf("%v. The surviving participants have %s", err, facts), owners[slot.Of(string(s.Gid))].MayLackCommits())
	}
	return restored, nil
}

// refuseRebuilt has CodePhase only if the failed region was given up. That code also permits an abort despite a confirmed branch.
func refuseRebuilt(s *txn.State, cause string, mayReturn bool) error {
	code, next := txn.CodeInDoubt, "wait for the failed region, whose record ends it. If its disks are gone, first run lockstep region abandon, without --require-posted. If you cannot wait"
	if !mayReturn {
		code, next = txn.CodePhase, "abort it, and compensate any posted branch as docs/runbooks/in-doubt.md describes. To commit it anyway"
	}
	return &txn.Error{Code: code, Gid: s.Gid, Phase: s.Phase, Text: fmt.Sprintf("it was rebuilt after a failover, and a commit could change the totals: %s. "+
		"Nothing was decided; %s, compare those branches with the client's records, and add --unverified", cause, next)}
}
