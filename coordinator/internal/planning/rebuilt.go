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
	if err == nil && !reply.State.Phase.Decided() { // An older holder takes restored branches for a read.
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

// checkRebuilt returns the branches to commit, or nil if the transaction may commit by its ids.
func (p *Planner) checkRebuilt(ctx context.Context, s *txn.State) (*txn.Restored, error) {
	table, owners := p.Participants(), p.Owners()
	databases := survivingDatabases(table, owners, &txn.State{Gid: s.Gid})
	for _, h := range databases {
		h.query.Describe = true
	}
	answered, err := p.askDatabases(ctx, owners, slices.Clone(databases))
	if err != nil {
		return nil, err
	}
	facts := survivorsOf(answered)
	for _, h := range databases {
		if !slices.Contains(answered, h) {
			facts.silent = h.participant.Name + " in " + h.region
		}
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
	code, next := txn.CodeInDoubt, "wait for the failed region, whose record ends it. If its disks are gone, run lockstep region abandon first. If you cannot wait"
	if !mayReturn {
		code, next = txn.CodePhase, "abort it, and compensate any posted branch as docs/runbooks/in-doubt.md describes. To commit it anyway"
	}
	return &txn.Error{Code: code, Gid: s.Gid, Phase: s.Phase, Text: fmt.Sprintf("it was rebuilt after a failover, and a commit could change the totals: %s. "+
		"Nothing was decided; %s, compare those branches with the client's records, and add --unverified", cause, next)}
}
