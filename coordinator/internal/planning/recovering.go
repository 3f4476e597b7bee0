package planning

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file applies the comparison of repeats.go to each way in which a transaction can commit after a failover.

// markingRepeat returns next, except that a transaction begins as a possible repeat.
// The participants then check its calls against their accounts' histories, in case the first run's rows were deleted.
func markingRepeat(next Do) Do {
	return func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		req.Event = txn.AsPossibleRepeat(req.Event)
		return next(ctx, req)
	}
}

// refusingAltered returns next, except that it stores no Execute that contradicts a posting. That would keep the gid from the original.
// In a recovering slot it permits nothing, because GuardTries still stands before the decision. Elsewhere every database must answer.
func (p *Planner) refusingAltered(next Do) Do {
	return func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		execute, isExecute := req.Event.(txn.Execute)
		if !isExecute {
			return next(ctx, req)
		}
		repeat := &txn.State{Gid: req.Gid, Mode: txn.ModeTCC, Branches: execute.Spec.Branches}
		found, unknown := p.compareWithPosted(ctx, repeat)
		if unknown != nil && p.Owners()[slot.Of(string(req.Gid))].MayLackCommits() {
			p.Log.Debug("could not compare a request before it is stored; its tries wait for the comparison", "gid", req.Gid, "err", unknown)
			return next(ctx, req)
		}
		cause := found.contradiction(repeat)
		if cause == nil && unknown == nil {
			return next(ctx, req)
		}
		switch stored, err := next(ctx, read(req)); {
		case err != nil && !hasCode(err, txn.CodeNotFound):
			return engine.Reply{}, err
		case stored.State.Phase != txn.PhaseNone:
			return next(ctx, req)
		case unknown != nil:
			return engine.Reply{}, unknown
		}
		return engine.Reply{}, &txn.Error{Code: txn.CodeInDoubt, Gid: req.Gid,
			Text: fmt.Sprintf("it is in doubt: a failed region has committed another request under this gid (%v). This one was not stored; send the original", cause)}
	}
}

func (p *Planner) isReserved(gid txn.Gid) bool { return p.IsReserved != nil && p.IsReserved(gid) }

// checkReserved follows the other checks of a client's commit outside a recovering slot.
func (p *Planner) checkReserved(ctx context.Context, s *txn.State) error {
	if !p.isReserved(s.Gid) && !s.MayRepeat() {
		return nil
	}
	found, err := p.compareWithPosted(ctx, s)
	return cmp.Or(err, found.alteration(s))
}

// IsAlteredRepeat reports whether postings show that another request was committed under a transaction's gid.
func (p *Planner) IsAlteredRepeat(ctx context.Context, s *txn.State) (bool, error) {
	if p.SkipCommitChecks || isRebuilt(s) {
		return false, nil
	}
	found, err := p.compareWithPosted(ctx, s)
	return found.contradiction(s) != nil, err
}

// AltersPostings reports whether a record lacks or alters a branch that is posted under its gid.
func (p *Planner) AltersPostings(ctx context.Context, s *txn.State) (bool, error) {
	found, err := p.compareWithPosted(ctx, s)
	return found.alteration(s) != nil, err
}

// GuardTries returns an invoker that compares an Execute while its tries are in flight.
func (p *Planner) GuardTries(next engine.Invoker) engine.Invoker {
	if p.Participants == nil || p.SkipCommitChecks {
		return next
	}
	return guardedTries{p, next}
}

type guardedTries struct {
	*Planner
	next engine.Invoker
}

func (g guardedTries) Start(call *engine.Call, done func(engine.CallResult)) {
	s := call.Repeat
	if s == nil {
		g.next.Start(call, done)
		return
	}
	compared := g.shared.DoChan(fmt.Sprintf("compare %q %d %s", s.Gid, call.Epoch, s.BranchDigest()), func() (any, error) {
		return g.compareWithPosted(context.Background(), s) // Each of its requests has a timeout.
	})
	g.next.Start(call, func(result engine.CallResult) {
		go func() {
			found := <-compared
			done(judgeTry(result, s, found.Val.(comparison), found.Err))
		}()
	})
}

// judgeTry lets a try's answer lead to a decision only if no posted branch contradicts that decision.
// A rejected try leaves the transaction in doubt until the failed region returns its record.
func judgeTry(result engine.CallResult, s *txn.State, found comparison, unknown error) engine.CallResult {
	switch alteration := found.alteration(s); {
	case result.Outcome != txn.Done && result.Outcome != txn.Refused:
	case unknown != nil:
		result.Outcome, result.Text = txn.Unknown, unknown.Error()
	case alteration != nil:
		result.Outcome, result.Rejected, result.Text = txn.Unknown, true, alteration.Error()
	case result.Outcome == txn.Refused && !result.Call.Promoted && found.provesCommit(): // The original has passed all of its tries.
		result.Outcome, result.Rejected = txn.Unknown, true
	}
	return result
}

// checkRecoveringCommit follows the other checks of a client's commit.
func (p *Planner) checkRecoveringCommit(ctx context.Context, s *txn.State, isBalanced bool) error {
	if !isBalanced && len(homesOf(p.Participants(), p.Owners(), s)) > 0 {
		if p.WaitForLostBranches {
			return &txn.Error{Code: txn.CodeInDoubt, Gid: s.Gid, Text: "a failed region may have more of its branches, and --wait-for-lost-branches is set, so nothing was decided; " +
				"repeat the commit after that region has recovered"}
		}
		p.warnedOfLostBranches.Do(func() {
			p.Log.Warn("a client's commit may lack branches that it has registered in a failed region; declare a conserved quantity, use Execute, or set --wait-for-lost-branches", "gid", s.Gid)
		})
	}
	found, err := p.compareWithPosted(ctx, s)
	return cmp.Or(err, found.alteration(s))
}

// resolve serves the decision of a transaction in doubt.
func (p *Planner) resolve(ctx context.Context, req engine.Request, decision txn.Resolve, next Do) (engine.Reply, error) {
	if decision.Commit && decision.ByOperator {
		return p.commitForOperator(ctx, req, decision, next)
	}
	if decision.Commit {
		if err := p.CheckEvidence(ctx, req.Gid, next); err != nil {
			return engine.Reply{}, err
		}
		return next(ctx, req)
	}
	reply, err := next(ctx, req)
	if hasCode(err, txn.CodePhase) && hasCode(p.PreviewCommit(ctx, req.Gid, next), txn.CodePhase) {
		// A confirmed branch forbids an abort on an operator's word. But the check proves that this is not the request that was committed.
		decision.ByOperator = false
		req.Event = decision
		reply, err = next(ctx, req)
	}
	if err != nil || reply.State.Labels[txn.ProvenLabel] == "" || p.ListPartlyPosted == nil {
		return reply, err
	}
	cause := errors.New("an altered repeat was aborted, and the original's postings remain; if its record is gone, offset them with lockstep tx end --void --compensation")
	if err := p.ListPartlyPosted(ctx, req.Gid, cause); err != nil {
		return reply, unplannedError{fmt.Errorf("it is aborted, but the original's postings are not listed; repeat the command: %w", err)}
	}
	return reply, nil
}

// CheckEvidence fails if a confirmed branch must not commit a transaction in doubt.
func (p *Planner) CheckEvidence(ctx context.Context, gid txn.Gid, next Do) error {
	table, err := p.awaitTable(ctx)
	if err != nil || !p.checksCommits(table) {
		return err
	}
	stored, err := next(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
	if err != nil {
		return err
	}
	return p.checkStoredCommit(ctx, &stored.State, false)
}

// checkStoredCommit fails if a transaction in doubt must not commit, on an operator's word or on the evidence of a confirmed branch.
// It leaves the holds to Cover, and a rebuilt transaction to checkRebuilt.
func (p *Planner) checkStoredCommit(ctx context.Context, s *txn.State, byOperator bool) error {
	if s.Mode != txn.ModeTCC || s.Phase.Decided() || isRebuilt(s) {
		return nil
	}
	if !s.InDoubt { // It could get a branch, and fall into doubt, before the decision arrives.
		return &txn.Error{Code: txn.CodePhase, Gid: s.Gid, Phase: s.Phase, Text: fmt.Sprintf("it is %s and not in doubt: there is nothing to resolve", s.Phase)}
	}
	if !byOperator && (!s.AbortWithheld() || !s.IsSelfContained()) { // It is the failed region's own record, or it waits for that record.
		return nil
	}
	found, err := p.compareWithPosted(ctx, s)
	if err != nil {
		return err
	}
	obstacle := found.defect(s)
	if s.AbortWithheld() {
		obstacle = cmp.Or(found.alteration(s), found.unregisteredHold(s), obstacle)
	}
	if obstacle == nil {
		return nil
	}
	refusal := &txn.Error{Code: txn.CodeInDoubt, Gid: s.Gid, Phase: s.Phase, Text: fmt.Sprintf("it cannot be committed (%v); wait for the failed region, or abort it", obstacle)}
	if byOperator {
		refusal.Code = txn.CodePhase
	}
	return refusal
}

// Cover recreates the missing holds of a transaction in doubt before an operator commits it. It describes each branch
// that is not known to be held or posted afterwards. A dry run only reads.
//
// The holds belong to stored branches, so either decision ends them. The barrier refuses one that arrives after its cancel.
func (p *Planner) Cover(ctx context.Context, s *txn.State, isDryRun bool) (gaps []string, _ error) {
	table, err := p.awaitTable(ctx)
	switch {
	case err != nil:
		return nil, err
	case isRebuilt(s):
		return p.warnOfRebuilt(ctx, s), nil
	case s.Mode != txn.ModeTCC || !p.checksCommits(table):
		return []string{"its holds were not checked, because that needs a TCC transaction, replicated participants and commit checks"}, nil
	}
	for i := range s.Branches {
		if at, _ := queried(table, s, i); at == nil && !s.Branches[i].Message && s.Branches[i].One.Status != txn.OpDone {
			gaps = append(gaps, fmt.Sprintf("the hold of branch %q was not checked, because its participant is not replicated", string(s.Branches[i].ID)))
		}
	}
	homes := homesOf(table, p.Owners(), s)
	p.askHomes(ctx, homes)
	var failures map[int]error
	if !isDryRun {
		failures = p.recreateHolds(ctx, table, s, homes)
		p.askHomes(ctx, homes) // A home also acknowledges a hold that it has with another payload.
	}
	return slices.Concat(gaps, uncovered(homes, failures)), nil
}

// recreateHolds returns the result of each call by the index of its branch.
func (p *Planner) recreateHolds(ctx context.Context, table *registry.Table, s *txn.State, homes []*home) map[int]error {
	failures := map[int]error{}
	for _, h := range homes {
		for n, i := range h.branches {
			if h.err != nil || !h.mayLackHold(n) {
				continue
			}
			if hold, hasAddress := posting.Replica(table, s, &s.Branches[i], slot.Of(string(s.Gid)), h.region); hasAddress {
				hold.Goal = posting.Held
				if err := (posting.Runner{HTTP: p.HTTP}).Send(ctx, hold, posting.Repair); !isUnserved(err) { // Otherwise the home's report decides.
					failures[i] = err
				}
			}
		}
	}
	return failures
}

// mayLackHold includes a match, which a participant may report from the barrier row of a try whose hold has left with its slot.
func (h *home) mayLackHold(n int) bool {
	verdict := h.answer.Branches[n].Verdict
	return verdict == protocol.HoldMissing || verdict == protocol.HoldMatches && h.participant.Can != nil && h.participant.Can.Hold
}

func uncovered(homes []*home, failures map[int]error) (gaps []string) {
	for _, h := range homes {
		for n, b := range h.query.Branches {
			if h.err != nil {
				gaps = append(gaps, fmt.Sprintf("the hold of branch %q could not be checked at %s in %s: %v", b.ID, h.participant.Name, h.region, h.err))
			} else if report := h.answer.Branches[n]; report.Verdict != protocol.HoldPosted && (report.Verdict != protocol.HoldMatches || failures[h.branches[n]] != nil) {
				gaps = append(gaps, fmt.Sprintf("branch %q has no hold, so a commit may overdraw its account: %v", b.ID, cmp.Or(failures[h.branches[n]], errors.New(report.Detail))))
			}
		}
	}
	return gaps
}

// CheckCompletion fails unless a repeat can supply the branches of a commit that was rebuilt from its participants.
func (p *Planner) CheckCompletion(ctx context.Context, repeat *txn.State) error {
	if p.SkipCommitChecks {
		return nil
	}
	found, err := p.compareWithPosted(ctx, repeat)
	if err != nil {
		return err
	}
	if obstacle := cmp.Or(found.alteration(repeat), found.defect(repeat)); obstacle != nil {
		return &txn.Error{Code: txn.CodeMismatch, Gid: repeat.Gid, Text: "the gid or idempotency key was committed with another body, and this one was not executed: " + obstacle.Error()}
	}
	return nil
}
