package applier

import (
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// effect makes the call that a confirmed branch owes here; false where nothing is owed, since its participant keeps no copies.
// A participant that the branch names and that is not registered may keep some: the effect is owed, and its call not known.
func (a *Applier) effect(e *effect, n int) (owed bool) {
	owed = e.tx.State.Branches[e.branch].Two.Status == txn.OpDone && a.post(e, n, a.cfg.Self, posting.Posted)
	if owed && e.call != nil && e.call.Resent && a.cfg.Owners != nil { // Owed needs no Owners.
		owners := a.cfg.Owners()
		e.call.Rerun = owners == nil || posting.MayBeSecondRun(&e.tx.State, owners[n])
	}
	return owed
}

// Posts gives the calls that post a committed transaction of slot n in a region from its record, whatever became of its
// confirms, at participants that keep copies there; false where one of its participants is not registered (ADR 9).
func (a *Applier) Posts(tx *record.Tx, n int, region string) (calls []*engine.Call, known bool) {
	known = true
	for i := range tx.State.Branches {
		e := &effect{tx: tx, branch: i}
		if !a.post(e, n, region, posting.Posted) {
			continue
		}
		if e.call == nil {
			known = false
			continue
		}
		calls = append(calls, e.call)
	}
	return calls, known
}

// post makes the call that takes a branch to a goal in a region; false where its participant keeps no copies.
func (a *Applier) post(e *effect, n int, region string, goal posting.Goal) (owed bool) {
	s, b, table := &e.tx.State, &e.tx.State.Branches[e.branch], a.cfg.Table()
	r, replicated := posting.Replica(table, s, b, n, region)
	if !replicated {
		e.call = nil
		return !b.Message && strings.HasPrefix(b.Confirm, registry.Scheme) && !isRegistered(table, b.Confirm)
	}
	r.Goal = goal
	purpose := posting.Resend
	if e.isNew && e.tries <= 1 {
		purpose = a.owners.firstPurpose(a.cfg.Owners(), a.cfg.Self, &r)
	}
	calls := posting.Decide(r, posting.Evidence{}, purpose).Calls
	if len(calls) == 0 { // Only its client can run it.
		return false
	}
	e.call = calls[0]
	return true
}

func isRegistered(table *registry.Table, address string) bool {
	part, _ := table.Split(address)
	return part != nil
}

// Holds gives the calls that rebuild in this region what the branches of a TCC transaction of slot n hold of accounts in the
// slots given, at participants that can: those of an abort are none, and a branch whose confirm was answered is one of them, since
// its effect may not be posted here before the finish (ADR 9). A try that the coordinator makes and that nobody has answered with Done is
// none: it is made again, at the new home, which then judges it; held ahead of that, it would pass by the policy for accounts at
// risk. A participant that is not registered here has no copies to spend from.
func (a *Applier) Holds(tx *record.Tx, n int, in func(slot int) bool) (calls []*engine.Call) {
	s, table := &tx.State, a.cfg.Table()
	if s.Mode != txn.ModeTCC || s.InDoubt || s.Phase.Decided() && !s.Phase.Commit() {
		return nil
	}
	for i := range s.Branches {
		e := &effect{tx: tx, branch: i}
		if s.Phase == txn.PhaseRunning && s.Branches[i].One.Status != txn.OpDone {
			continue
		}
		if !a.post(e, n, a.cfg.Self, posting.Held) || e.call == nil || !in(e.call.AccountSlot) {
			continue
		}
		if part, _ := table.Split(s.Branches[i].Confirm); !part.Can.Hold {
			continue
		}
		calls = append(calls, e.call)
	}
	return calls
}

// AsHold changes the call that posts a branch of s into the one that rebuilds its hold, and returns it.
func AsHold(c *engine.Call, s *txn.State) *engine.Call {
	posting.AsHold(c, s)
	return c
}
