// Package settlement completes transactions that a failed region and the new owner of its slots decided differently (ADR 9).
//
// A commit always wins, because a client may have delivered goods for it and the participant protocol cannot reverse a confirm.
// Each branch is posted under its original gid and branch id wherever it is missing. The barrier makes that safe to repeat.
package settlement

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The admin routes. Each takes the query parameter gid.
const (
	// PostingsPath returns a Result. GET only plans, and POST also posts.
	PostingsPath = "/v1/region/divergence/postings"
	// ReplicatedPath takes a POST, and returns the Result of PostReplicated.
	ReplicatedPath = "/v1/region/divergence/replicated"
	// OverrulePath takes Result.Overrule and stores it in the region's journal.
	OverrulePath = "/v1/region/divergence/overrule"
	// WaivePath ends the cancels of confirmed branches at the coordinator that drives the transaction.
	WaivePath = "/v1/region/divergence/waive"
)

// ErrManual means that Lockstep cannot settle the transaction. Repeating the request does not help.
var ErrManual = errors.New("cannot be posted automatically")

// Result describes the settlement of one transaction.
type Result struct {
	Gid string `json:"gid"`
	// Postings have the state that was found before anything was posted.
	Postings []Posting `json:"postings"`
	// Overrule is the committed record if the owner has aborted the transaction.
	Overrule []byte `json:"overrule,omitempty"`
	Error    string `json:"error,omitempty"`
	Manual   bool   `json:"manual,omitempty"`
}

// Settler settles transactions with one view of the deployment.
type Settler struct {
	Table   *registry.Table
	Owners  *slot.Map
	Regions []string // in the order of their indexes
	HTTP    *http.Client
	Invoker engine.Invoker
	// Do sends a request to the transaction's owner.
	Do func(context.Context, engine.Request) (engine.Reply, error)
	// List stores a case for the operator. It may be nil.
	List func(context.Context, *posting.Stop) error
	// CheckCompletion fails unless a repeat has every posted branch of its gid, and balances.
	CheckCompletion func(context.Context, *txn.State) error
	// BindCompletion stores the first digest that it gets for a gid, and reports whether that is this one.
	BindCompletion func(ctx context.Context, gid txn.Gid, digest string) (bool, error)
}

// Settle posts a transaction wherever it is missing and verifies the result. lost is the failed region's decision, or nil.
func (s *Settler) Settle(ctx context.Context, gid txn.Gid, lost *record.Tx, dryRun bool) (Result, error) {
	result := Result{Gid: string(gid)}
	owner, err := s.ownerState(ctx, gid, lost, dryRun)
	if err != nil {
		return result, err
	}
	if lost != nil && !lost.State.Phase.Commit() && !owner.Phase.Commit() {
		return result, nil
	}
	state, err := s.completeRecord(ctx, &owner, lost)
	if err != nil {
		return result, err
	}
	overruled := owner.Phase.Decided() && !owner.Phase.Commit()
	if result.Postings, err = s.plan(ctx, state, overruled || lost != nil && !lost.State.Phase.Commit()); err != nil {
		return result, err
	}
	if lost == nil && overruled && !slices.ContainsFunc(result.Postings, func(p Posting) bool { return p.provesCommit() }) {
		return result, fmt.Errorf("%w: it is aborted, and no record or confirmed branch shows a commit", ErrManual)
	}
	for i, p := range result.Postings { // A dry run names the obstacle too.
		if reason := posting.Decide(p.record, p.evidence, posting.Overrule).Stop; dryRun && reason.NeedsOperator() {
			return result, fmt.Errorf("%w: %w", ErrManual, &posting.Stop{Reason: reason, Record: &result.Postings[i].record})
		}
	}
	if dryRun {
		return result, nil
	}
	if owner.Mode == txn.ModeSaga && owner.Phase == txn.PhaseAborting {
		return result, errors.New("its compensations are still running") // they would undo the settlement
	}
	if err := s.post(ctx, result.Postings, posting.Overrule); err != nil {
		return result, err
	}
	if overruled || byName(&owner) { // otherwise the owner delivers the messages
		if err := s.DeliverMessages(ctx, state); err != nil {
			return result, err
		}
	}
	if overruled {
		result.Overrule, err = committed(*state).Encode()
	}
	return result, err
}

// Verify fails unless every branch of a transaction is posted in every database that has its account.
func (s *Settler) Verify(ctx context.Context, state *txn.State) error {
	records, err := s.locate(ctx, state, true)
	if err != nil {
		return err
	}
	return s.explain(ctx, s.runner().Verify(ctx, records))
}

// ConfirmedBranches returns the branches whose cancels are pending at the owner, and can never succeed because their homes have confirmed them.
func (s *Settler) ConfirmedBranches(ctx context.Context, gid txn.Gid) (confirmed []txn.BranchID, _ error) {
	owner, err := s.ownerState(ctx, gid, nil, true)
	if err != nil || owner.Phase != txn.PhaseAborting || owner.Mode != txn.ModeTCC {
		return nil, err
	}
	var homes []posting.Record
	for i := range owner.Branches {
		if b := &owner.Branches[i]; b.Two.Status == txn.OpPending {
			records, err := s.deployment().Locate(&owner, b)
			if err != nil && posting.ReasonOf(err) != posting.Uninspectable { // Such a branch keeps its cancel.
				return nil, err
			}
			homes = append(homes, slices.DeleteFunc(records, func(r posting.Record) bool { return !r.Home })...)
		}
	}
	postings, err := s.inspect(ctx, homes)
	for _, p := range postings {
		if p.provesCommit() {
			confirmed = append(confirmed, p.record.Branch.ID)
		}
	}
	return confirmed, err
}

// ownerState returns the owner's state. An owner without a decision first gets that of the failed region.
func (s *Settler) ownerState(ctx context.Context, gid txn.Gid, lost *record.Tx, dryRun bool) (txn.State, error) {
	request := engine.Request{Gid: gid, Want: engine.WantAccepted}
	reply, err := s.Do(ctx, request)
	if err != nil || dryRun || lost == nil || reply.State.Phase.Decided() {
		return reply.State, err
	}
	switch {
	case reply.State.InDoubt:
		request.Event = engine.Returned{Tx: *lost}
	case reply.State.Phase == txn.PhaseNone:
		request.Event = engine.Adopt{Tx: *lost}
	}
	if reply, err = s.Do(ctx, request); err == nil && !reply.State.Phase.Decided() {
		err = errors.New("a retry of it is still in progress")
	}
	return reply.State, err
}

// completeRecord chooses the record that has all branches of the commit, with their payloads.
func (s *Settler) completeRecord(ctx context.Context, owner *txn.State, lost *record.Tx) (*txn.State, error) {
	switch {
	case owner.Phase.Commit() && !byName(owner) && (lost == nil || !lost.State.Phase.Commit()):
		return owner, nil
	case lost != nil && (lost.State.Phase.Commit() || executed(&lost.State)):
		return s.Merge(ctx, owner, &lost.State)
	case lost == nil && owner.Phase.Decided() && !owner.Phase.Commit() && owner.Labels[txn.ProvenLabel] != "":
		return nil, fmt.Errorf("%w: its only record is an altered repeat, which the postings contradict; see lockstep tx end --void", ErrManual)
	case lost == nil && owner.Phase.Decided() && executed(owner):
		if owner.Mode != txn.ModeTCC || owner.Phase.Commit() || s.CheckCompletion == nil {
			return owner, nil
		}
		err := s.CheckCompletion(ctx, owner) // It may have been aborted before it was marked as altered.
		if errors.As(err, new(*txn.Error)) {
			err = fmt.Errorf("its aborted record %w: %w", ErrManual, err)
		}
		return owner, err
	}
	return nil, fmt.Errorf("%w: no decided record is known to list all of its branches", ErrManual)
}

// Merge returns the record from which a failed region's branches are posted; see txn.State.WithLost.
// Further branches are added only if that record agrees with the postings of the owner's commit, which outlast its payloads.
func (s *Settler) Merge(ctx context.Context, owner, lost *txn.State) (*txn.State, error) {
	merged := owner.WithLost(lost)
	addsBranches := slices.ContainsFunc(merged.Branches, func(b txn.Branch) bool { return !hasBranch(owner, string(b.ID)) })
	// An operator has committed some branches of a record that has never passed its own checks. The others may not balance.
	isUnchecked := merged == lost && owner.Phase.Commit() && !lost.Phase.Commit() && lost.Mode == txn.ModeTCC
	isMixed := merged != lost && addsBranches
	if !isUnchecked && !isMixed {
		return merged, nil
	}
	both := *lost
	both.Branches = slices.Concat(lost.Branches, slices.DeleteFunc(slices.Clone(owner.Branches), func(b txn.Branch) bool { return hasBranch(lost, string(b.ID)) }))
	err := s.CheckCompletion(ctx, &both)
	if err == nil && owner.IsRestored() { // Its confirms may be pending, and nothing has compared its payloads with the record's.
		err = s.CheckCompletion(ctx, merged)
	}
	if errors.As(err, new(*txn.Error)) {
		err = fmt.Errorf("the failed region's record %w: %w", ErrManual, err)
	}
	return merged, err
}

// byName reports whether a record lacks the payloads, because it was trimmed or rebuilt from participants' barriers.
func byName(s *txn.State) bool {
	return len(s.Branches) == 0 || slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return strings.HasSuffix(b.Confirm, txn.SettlePath) })
}

// executed reports whether all branches came in one request. A client that registers them one by one may have stopped halfway.
func executed(s *txn.State) bool {
	return s.Mode == txn.ModeTCC && slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return b.Try != "" })
}

// committed returns the record of a transaction after its settlement.
func committed(s txn.State) *record.Tx {
	s.Phase, s.Reason, s.Stopped, s.FinishedAt = txn.PhaseCommitted, "", false, s.DecidedAt
	s.Branches, s.Labels = slices.Clone(s.Branches), maps.Clone(s.Labels)
	delete(s.Labels, txn.CauseLabel)
	done := txn.OpState{Status: txn.OpDone, DoneAt: s.DecidedAt}
	for i := range s.Branches {
		b := &s.Branches[i]
		if b.Try != "" {
			b.One = done
		}
		if b.Two = done; s.Mode == txn.ModeSaga && !b.Message {
			b.Two = txn.OpState{Status: txn.OpSkipped}
		}
	}
	return &record.Tx{State: s}
}
