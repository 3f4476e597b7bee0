// Package planning stands between clients and the engine, and lets through only transactions that can be posted as a whole.
// It checks the addresses of branches, adds the plans of package region/plans, and checks the holds before a client's commit.
package planning

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file decides what happens to a request with and without its plans.

// invalidPlan starts the reason of a transaction that was aborted because it has no valid plan.
const invalidPlan = "invalid plan: "

const arbiterPoll = 10 * time.Millisecond

// Do sends a request to the engine.
type Do func(context.Context, engine.Request) (engine.Reply, error)

// Planner is safe for concurrent use. The zero value serves a coordinator without regions, which asks for no plans.
type Planner struct {
	Region       string
	Owners       func() *slot.Map
	Participants func() *registry.Table
	HTTP         *http.Client
	Log          *slog.Logger
	// IsReplicated is invoke.Invoker.IsReplicated.
	IsReplicated func(ctx context.Context, endpoint string) (bool, error)
	// ConfirmOwners is place.Place.ConfirmOwners. It may be nil.
	ConfirmOwners func(ctx context.Context, owners *slot.Map, slots ...int) error
	// ConfirmAbsent is place.Place.ConfirmAbsent. It is set together with ConfirmOwners.
	ConfirmAbsent func(ctx context.Context, owners *slot.Map, gid txn.Gid) (message *record.Tx, _ error)
	// RequireRoute is place.Place.RequireRoute. It may be nil.
	RequireRoute func(*registry.Table, txn.Gid, *txn.Branch) error
	// ListPartlyPosted stores a finding for manual review. It may be nil.
	ListPartlyPosted func(ctx context.Context, gid txn.Gid, cause error) error
	// IsReserved reports whether a gid may have postings of a commit whose record was given up. It may be nil.
	IsReserved func(txn.Gid) bool
	// SkipCommitChecks checks nothing but the URLs of planned branches. AllowNoTry admits an Execute's branch without a try.
	SkipCommitChecks, AllowNoTry bool
	// WaitForLostBranches decides no client's commit in a recovering slot, unless it conserves a quantity by itself.
	// It also makes every commit there wait for the databases of a failed region that still owns slots.
	WaitForLostBranches bool

	mergers sync.Map // endpoint to *batching.Merger
	warned  sync.Map // the names of participants that cannot compare holds
	fenced  sync.Map // endpoint to the *slot.Map whose recovering slots are fenced there
	silent  sync.Map // endpoint in a failed region to the time.Time of its last timeout
	skipped sync.Map // endpoint and warning to the time.Time at which it was last logged
	shared  singleflight.Group

	warnedOfLostBranches sync.Once
}

// invalidError is a failure that a repeat would get too, unless the application changes.
type invalidError struct{ error }

// unplannedError has the status of engine.ErrUnavailable, whose text would blame the slot.
type unplannedError struct{ error }

func (unplannedError) Is(target error) bool { return target == engine.ErrUnavailable }

// submission is a request that has branches to plan.
type submission struct {
	*Planner
	req  engine.Request
	next Do
	// spec shares its branches with the caller, who so has the plans if it must complete a rebuilt commit.
	spec txn.Spec
	// clientTries is false only for an Execute, which is also the only request that is known to have all branches.
	clientTries bool
	branches    []branch
	// hasParts means that spec has added branches, and no longer shares any; see parts.go.
	hasParts bool
	// hasUnregistered is set if a branch names a participant that this coordinator does not know.
	hasUnregistered bool
}

// branch belongs to a participant that makes plans.
type branch struct {
	*txn.Branch
	participant *registry.Participant
	// request has the client's payload.
	request     plans.Request
	accountSlot int
}

// Around gives a request's branches their plans, and then sends it with next.
//
// A repeat does not need the plans, because it is compared without them and the stored branches apply. A transaction that
// exists is therefore answered while its application is down.
func (p *Planner) Around(ctx context.Context, req engine.Request, next Do) (engine.Reply, error) {
	next = p.confirmingLocalAnswers(next)
	s := submission{Planner: p, req: req, next: next, clientTries: true}
	switch e := req.Event.(type) {
	case txn.Execute:
		s.spec, s.clientTries = e.Spec, false
	case txn.Prepare:
		s.spec = e.Spec
	case txn.Register:
		s.spec.Mode, s.spec.Branches = cmp.Or(e.Mode, txn.ModeTCC), []txn.Branch{e.Branch}
	case txn.Submit:
		if e.Spec.Mode == txn.ModeTCC {
			return p.commit(ctx, req, e, next)
		}
		s.spec = e.Spec
	case txn.Resolve:
		return p.resolve(ctx, req, e, next)
	default:
		return next(ctx, req)
	}
	table, err := s.awaitTable(ctx)
	if err != nil {
		return engine.Reply{}, err
	}
	if err := s.findBranches(table); err != nil {
		return engine.Reply{}, err
	}
	if err := s.checkAddresses(ctx, table); err != nil {
		return s.refuseUnlessStored(ctx, err)
	}
	markUnsent(table, s.spec.Branches)
	if s.hasUnregistered {
		s.next = p.explainingWaits(next)
	}
	if s.spec.Mode == txn.ModeTCC && p.checksCommits(table) && (p.Owners()[s.slot()].MayLackCommits() || p.isReserved(req.Gid)) {
		s.next = p.refusingAltered(markingRepeat(s.next))
	}
	if len(s.branches) == 0 {
		return s.next(ctx, req)
	}
	return s.run(ctx)
}

// awaitTable returns nil without regions. Just after a start it waits for the arbiter, because a branch that was stored without
// its plan would be planned anew in each region.
func (p *Planner) awaitTable(ctx context.Context) (*registry.Table, error) {
	if p.Participants == nil {
		return nil, nil
	}
	for waited := time.Duration(0); p.Participants() == nil || p.Owners() == nil; waited += arbiterPoll {
		if waited >= requestTimeout || ctx.Err() != nil {
			return nil, unplannedError{errors.New("this coordinator has not read the arbiter yet")}
		}
		time.Sleep(arbiterPoll)
	}
	return p.Participants(), nil
}

func (s *submission) findBranches(table *registry.Table) error {
	if _, isSubmit := s.req.Event.(txn.Submit); isSubmit { // Only TCC branches have plans.
		return nil
	}
	for i := range s.spec.Branches {
		b := &s.spec.Branches[i]
		if plans.Has(b.Payload) {
			return s.refusal(fmt.Errorf("branch %q: the payload's field %s is reserved", string(b.ID), plans.Field))
		}
		if table == nil {
			continue
		}
		s.hasUnregistered = s.hasUnregistered || unregisteredURL(table, b) != ""
		if participant, path := table.Split(b.Confirm); makesPlans(participant) {
			accountSlot := table.AccountSlot(b.Confirm, b.Account, b.Payload, s.slot())
			s.branches = append(s.branches, branch{b, participant, plans.Request{Path: path, Payload: b.Payload}, accountSlot})
		}
	}
	return nil
}

func (s *submission) slot() int { return slot.Of(string(s.req.Gid)) }

// run plans again whenever it learns that a failover may have hidden an earlier copy of the request.
func (s *submission) run(ctx context.Context) (engine.Reply, error) {
	sent := s.spec
	for foundRebuilt := false; ; {
		s.spec, s.hasParts = sent, false
		owners := s.Owners()
		owner := owners[s.slot()]
		mayBeLost := owner.Forced() || foundRebuilt
		var reply engine.Reply
		err := s.plan(ctx, owners, mayBeLost)
		if err == nil {
			err = s.requireOneVersion(ctx)
		}
		if err == nil {
			reply, err = s.next(ctx, s.until(owner.Epoch, s.spec))
		} else {
			reply, err = s.withoutPlans(ctx, owner, err)
		}
		switch {
		case s.hasParts && isRebuiltCommit(&reply.State):
			return engine.Reply{}, errRebuiltWithParts
		case !mayBeLost && !s.clientTries && isRebuilt(&reply.State):
			foundRebuilt = true
		case !s.hasOutlivedEpoch(err):
			return reply, err
		case s.Owners()[s.slot()].Epoch <= owner.Epoch:
			return engine.Reply{}, unplannedError{errors.New("its slot has moved while its branches were planned, so it was not started")}
		}
	}
}

// until returns the request with a spec that starts no transaction after an epoch. A client's own limit stays if it is no later.
func (s *submission) until(epoch slot.Epoch, spec txn.Spec) engine.Request {
	if !s.clientLimits(epoch) {
		labels := map[string]string{}
		maps.Copy(labels, spec.Labels)
		labels[txn.EpochLabel] = strconv.FormatInt(int64(epoch), 10)
		spec.Labels = labels
	}
	req := s.req
	switch e := req.Event.(type) {
	case txn.Execute:
		e.Spec = spec
		req.Event = e
	case txn.Prepare:
		e.Spec = spec
		req.Event = e
	case txn.Register: // A failover leaves its transaction in doubt.
		e.Branch = spec.Branches[0]
		req.Event = e
	}
	return req
}

// clientLimits reports whether the engine refuses the client's own txn.EpochLabel after an epoch.
func (s *submission) clientLimits(epoch slot.Epoch) bool {
	text, isSet := s.spec.Labels[txn.EpochLabel]
	own, err := strconv.ParseInt(text, 10, 64)
	return isSet && (err != nil || own <= int64(epoch))
}

// hasOutlivedEpoch reports whether the engine has refused a limit that until has set, and that the client's own would have passed.
func (s *submission) hasOutlivedEpoch(err error) bool {
	refused, isRefusal := errors.AsType[*txn.Error](err)
	return isRefusal && refused.Code == txn.CodeStaleEpoch && !s.clientLimits(s.Owners()[s.slot()].Epoch-1)
}

// withoutPlans answers a request whose planning has failed. It returns a rebuilt transaction together with the error.
func (s *submission) withoutPlans(ctx context.Context, owner slot.Owner, cause error) (engine.Reply, error) {
	stored, err := s.next(ctx, read(s.req))
	if err != nil {
		return engine.Reply{}, err
	}
	_, isInvalid := errors.AsType[invalidError](cause)
	isFinal := isInvalid && !owner.MayLackCommits() // Otherwise a failed region may have committed the request.
	switch {
	case isFinal && !s.clientTries && hasNothingStarted(&stored.State):
		if err := s.abort(ctx, owner.Epoch, cause); err != nil {
			return engine.Reply{}, err
		}
	case s.isRepeat(&stored.State):
	case isFinal && s.clientTries: // An earlier copy commits nothing unless its client asks for that.
		return engine.Reply{}, s.refusal(cause)
	default:
		if conflict, isConflict := errors.AsType[conflictError](cause); isConflict {
			s.Log.Error("a repeat of a lost transaction has another plan, so nothing more is posted; see docs/sidecar.md", "gid", s.req.Gid, "branch", conflict.branch)
		}
		return stored, unplannedError{cause}
	}
	reply, err := s.next(ctx, s.until(0, s.spec)) // If the transaction is gone by now, it must not start without its plans.
	if err == nil && isInvalid && reply.State.Phase == txn.PhaseAborted && strings.HasPrefix(reply.State.Reason, invalidPlan) {
		return engine.Reply{}, s.refusal(fmt.Errorf("%w. The transaction is aborted; use a new gid or idempotency key", cause))
	}
	return reply, err
}

// abort decides an Execute that has no valid plans, unless an earlier copy has started it. That copy may have valid plans from
// another version of the application, and may still be in flight. Only a stored decision keeps it from committing after a refusal.
func (s *submission) abort(ctx context.Context, epoch slot.Epoch, cause error) error {
	empty := s.spec
	empty.Branches = nil
	req := s.until(epoch, empty)
	req.Event, req.Want = txn.Prepare{Spec: req.Event.(txn.Execute).Spec}, engine.WantAccepted
	begun, err := s.next(ctx, req)
	if err != nil || !hasNothingStarted(&begun.State) {
		return err
	}
	req.Event, req.Want = txn.Abort{Mode: txn.ModeTCC, Reason: txn.Clip(invalidPlan + cause.Error())}, engine.WantDecided
	_, err = s.next(ctx, req)
	if _, isRefusal := errors.AsType[*txn.Error](err); isRefusal { // Another copy was faster. The repeat gets its result.
		return nil
	}
	return err
}

func hasNothingStarted(stored *txn.State) bool {
	return stored.Phase == txn.PhaseNone || stored.Phase == txn.PhasePrepared && len(stored.Branches) == 0
}

// isRebuilt reports whether a failover has rebuilt a transaction from its participants. Its repeat supplies the branches.
func isRebuilt(stored *txn.State) bool { return stored.Digest == "" && stored.RequestSum() == nil }

// isRepeat reports whether none of the request's branches would be stored or posted.
func (s *submission) isRepeat(stored *txn.State) bool {
	if e, isRegister := s.req.Event.(txn.Register); isRegister {
		return slices.ContainsFunc(stored.Branches, func(b txn.Branch) bool { return b.ID == e.Branch.ID })
	}
	return stored.Phase != txn.PhaseNone && !isRebuilt(stored)
}

func (s *submission) refusal(cause error) error {
	return &txn.Error{Code: txn.CodeInvalid, Gid: s.req.Gid, Text: cause.Error()}
}
