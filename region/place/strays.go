package place

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file releases stray holds: those that a client's own try has made, and that its transaction will never confirm or cancel.
//
// A hold is cancelled only after its transaction has finished without it. A gid without a transaction is first aborted, so it can
// never commit later. Slots that are recovering from a failover are left to FindDoubts, because their decisions may be unknown here.

const (
	straysEvery = 3 * time.Second
	// strayGrace spares the holds of ordinary transactions a read. No safety depends on it.
	strayGrace = 3 * time.Second
	// unknownStrayGrace is how long after its first try a client may still begin its transaction.
	unknownStrayGrace = 8 * time.Second
	// unknownStrayMaxAge leaves older holds of unknown gids to the drift scan. They may come from a backup.
	unknownStrayMaxAge = time.Hour
	// strayRelistEvery is how often holds are judged again that were found to belong to their transactions.
	strayRelistEvery = 10 * time.Minute
)

// listedHold is an element of the answer on the route protocol.Holds.
type listedHold struct {
	protocol.BranchKey
	ID          string `json:"id"`
	Account     string `json:"account"`
	SinceMillis int64  `json:"since"`
	Tried       bool   `json:"tried"`
}

type strayAction int

const (
	// leaveHold means that its transaction or the drift scan is responsible for it.
	leaveHold strayAction = iota
	awaitTransaction
	abortUnknown
	cancelHold
)

// judgeStray decides about an open hold in a database, given what the holder of its gid's slot knows.
func judgeStray(table *registry.Table, database string, h listedHold, stored *engine.Reply, now time.Time) strayAction {
	s := &stored.State
	var isStoredHere, isStoredExactly bool
	if i := slices.IndexFunc(s.Branches, func(b txn.Branch) bool { return string(b.ID) == h.Branch }); i >= 0 {
		b, n := &s.Branches[i], slot.Of(h.Gid)
		p, _ := table.SplitDatabase(b.Confirm, b.Account, b.Payload, n)
		isStoredHere = p != nil && p.Name == database
		isStoredExactly = isStoredHere && b.Two.Status != txn.OpSkipped && table.AccountSlot(b.Confirm, b.Account, b.Payload, n) == slot.Of(h.Account)
		if p == nil && s.Phase.Commit() { // Its address may be another name of this database.
			return leaveHold
		}
	}
	switch {
	case !h.Tried: // No try has made it.
		return leaveHold
	case s.Phase == txn.PhaseNone && now.Sub(time.UnixMilli(h.SinceMillis)) > unknownStrayMaxAge:
		return leaveHold
	case s.Phase == txn.PhaseNone && now.Sub(time.UnixMilli(h.SinceMillis)) < unknownStrayGrace:
		return awaitTransaction
	case s.Phase == txn.PhaseNone:
		return abortUnknown
	case !s.Phase.Finished() && isStoredExactly:
		return leaveHold
	case !s.Phase.Finished():
		return awaitTransaction
	case !s.Phase.Commit() && isStoredExactly && h.SinceMillis < s.FinishedAt: // Its cancel was lost, which is drift.
		return leaveHold
	case !s.Phase.Commit():
		return cancelHold
	case isStoredHere: // The branch's confirm or apply ends the hold. A cancel's barrier row would block them.
		return leaveHold
	case stored.Trimmed, s.MayLackBranches(): // The hold may be a part of the commit.
		return leaveHold
	}
	return cancelHold
}

// ReleaseStrays releases the stray holds of the gids in the slots that mine accepts, until ctx ends.
func (p *Place) ReleaseStrays(ctx context.Context, mine func(n int) bool, do func(context.Context, engine.Request) (engine.Reply, error)) {
	sweep := straySweep{Place: p, do: do}
	var listedAt time.Time
	for !p.cfg.SkipCommitChecks {
		if !delay.Wait(ctx, straysEvery) {
			return
		}
		owners, table := p.owners.Load(), p.registry.Table()
		if owners == nil || table == nil {
			continue
		}
		var epochs [slot.Count]slot.Epoch
		for n, o := range owners {
			if o.Region == p.cfg.Self && o.Status == slot.Active && !o.MayLackCommits() && mine(n) {
				epochs[n] = o.Epoch
			}
		}
		if epochs != sweep.epochs || time.Since(listedAt) > strayRelistEvery {
			sweep.epochs, sweep.judged, listedAt = epochs, map[string]string{}, time.Now()
		}
		if epochs != ([slot.Count]slot.Epoch{}) {
			p.roundEnded(ctx, sweep.run(ctx, table))
		}
	}
}

type straySweep struct {
	*Place
	do func(context.Context, engine.Request) (engine.Reply, error)
	// epochs is 0 for the slots that are not swept.
	epochs [slot.Count]slot.Epoch
	// judged has, by endpoint, the id of the last hold up to which none needs another look.
	judged map[string]string
}

// sweptDatabase is a database of package replicated, which ties each hold to one try, in a region that owns slots.
type sweptDatabase struct{ name, region, endpoint string }

func (s *straySweep) databases(table *registry.Table) (all []sweptDatabase) {
	owners := s.owners.Load()
	for _, participant := range table.Replicated() {
		if participant.Can == nil || !participant.Can.History {
			continue
		}
		for _, database := range participant.Databases() {
			for region, endpoint := range database.Endpoints {
				if slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Region == region }) {
					all = append(all, sweptDatabase{database.Name, region, endpoint})
				}
			}
		}
	}
	return all
}

func (s *straySweep) run(ctx context.Context, table *registry.Table) (failure error) {
	for _, d := range s.databases(table) {
		if err := s.sweepDatabase(ctx, table, d.name, d.endpoint); err != nil && ctx.Err() == nil {
			s.cfg.Log.Debug("could not look for stray holds; retrying", "participant", d.name, "region", d.region, "err", err)
			failure = err
		}
	}
	return failure
}

// isPostedAnywhere looks for proof that somebody has committed a gid. A participant that is too old to say counts as such proof.
func (s *straySweep) isPostedAnywhere(ctx context.Context, table *registry.Table, gid string) (bool, error) {
	for _, d := range s.databases(table) {
		var answer protocol.CommitAnswer
		err := protocol.Client{HTTP: s.cfg.HTTP, Endpoint: d.endpoint}.Post(ctx, protocol.Confirmable, protocol.CommitQuery{Gid: gid, Branches: []protocol.QueriedBranch{}}, &answer)
		if answer.AnyPosted || protocol.HasStatus(err, http.StatusNotFound) {
			return true, nil
		} else if err != nil {
			return false, fmt.Errorf("ask %s in %s for its postings: %w", d.name, d.region, err)
		}
	}
	return false, nil
}

func (s *straySweep) sweepDatabase(ctx context.Context, table *registry.Table, database, endpoint string) error {
	client := protocol.Client{HTTP: s.cfg.HTTP, Endpoint: endpoint}
	query := url.Values{"before": {strconv.FormatInt(time.Now().Add(-strayGrace).UnixMilli(), 10)}, "after": {s.judged[endpoint]}}
	for allSettled := true; ; {
		var page []listedHold
		if err := client.Get(ctx, protocol.Holds+"?"+query.Encode(), &page); err != nil || len(page) == 0 {
			return err
		}
		for _, h := range page {
			isSettled, err := s.settle(ctx, table, database, h)
			if err != nil && ctx.Err() == nil {
				s.cfg.Log.Warn("could not judge or release an open hold; retrying", "gid", h.Gid, "branch", h.Branch, "err", err)
			}
			if allSettled = allSettled && isSettled && err == nil; allSettled {
				s.judged[endpoint] = h.ID
			}
			query.Set("after", h.ID)
		}
	}
}

// settle reports whether a hold needs no further look.
func (s *straySweep) settle(ctx context.Context, table *registry.Table, database string, h listedHold) (bool, error) {
	gid, n := txn.Gid(h.Gid), slot.Of(h.Gid)
	if s.epochs[n] == 0 {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	stored, err := s.do(ctx, engine.Request{Gid: gid, Want: engine.WantAccepted})
	if err != nil {
		return false, err
	}
	action := judgeStray(table, database, h, &stored, time.Now())
	if action == abortUnknown {
		if isPosted, err := s.isPostedAnywhere(ctx, table, h.Gid); isPosted || err != nil { // Its record was lost, which is drift.
			return isPosted, err
		}
		if stored, err = s.abortUnknown(ctx, gid, h.Branch); err != nil || !stored.State.Phase.Finished() {
			return false, err
		}
		action = judgeStray(table, database, h, &stored, time.Now())
	}
	if action != cancelHold {
		return action == leaveHold, nil
	}
	move := engine.Move{Slot: n, Owner: slot.Owner{Epoch: s.epochs[n]}}
	if err := s.cfg.End(ctx, move, recovery.Try{Gid: gid, Branch: txn.BranchID(h.Branch), Participant: database, Account: h.Account}, txn.OpCancel); err != nil {
		return false, err
	}
	s.cfg.Log.Warn("released a hold that was not part of its transaction", "gid", gid, "branch", h.Branch, "participant", database, "transaction", stored.State.Phase.String())
	return false, nil // The next listing shows whether it is gone.
}

// abortUnknown stores an abort for a gid that has a hold but no transaction. The reply is empty if a client has begun it meanwhile.
func (s *straySweep) abortUnknown(ctx context.Context, gid txn.Gid, branch string) (reply engine.Reply, _ error) {
	if where, err := s.Ended(ctx, gid); err != nil {
		return reply, err
	} else if where != "" {
		return reply, fmt.Errorf("region %s has its record, and this one does not; lockstep drift run finds that", where)
	}
	epoch := strconv.FormatInt(int64(s.epochs[slot.Of(string(gid))]), 10)
	begin := txn.Prepare{Spec: txn.Spec{Mode: txn.ModeTCC, Labels: map[string]string{txn.EpochLabel: epoch}}}
	abort := txn.Abort{Mode: txn.ModeTCC, Reason: txn.Clip(fmt.Sprintf("branch %q was tried, but the transaction was never begun", branch))}
	_, err := s.do(ctx, engine.Request{Gid: gid, Event: begin, Want: engine.WantAccepted})
	if err == nil {
		reply, err = s.do(ctx, engine.Request{Gid: gid, Event: abort, Want: engine.WantDecided})
	}
	if _, wasBegunMeanwhile := errors.AsType[*txn.Error](err); wasBegunMeanwhile {
		return engine.Reply{}, nil
	}
	return reply, err
}
