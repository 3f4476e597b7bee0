package storerecovery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/applier"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file turns a transaction's record into the calls that the database has acknowledged, and makes them again.

// acknowledged returns the operations that put a participant in the state that it has acknowledged for branch i.
// It returns nothing for XA and workflows, whose clients do the work.
func acknowledged(s *txn.State, i int) []txn.Op {
	b := &s.Branches[i]
	// A record in memory may be decided before that is durable. An answered or repeated call proves that it is.
	ended := b.Two.Status == txn.OpDone
	switch commit := s.Phase.Commit(); {
	case s.Mode == txn.ModeXA, s.Mode == txn.ModeWorkflow:
		return nil
	case b.Message, s.Mode == txn.ModeMsg:
		if commit && ended {
			return []txn.Op{txn.OpAction}
		}
		return nil
	case s.Mode == txn.ModeTCC && commit && (ended || b.Two.Attempts > 1):
		return []txn.Op{txn.OpTry, txn.OpConfirm}
	case ended && !commit && s.Phase.Decided() && b.Cancel != "":
		return []txn.Op{s.SecondOp(i, false)}
	case b.One.Status == txn.OpDone:
		return []txn.Op{s.ForwardOp()}
	case s.Mode == txn.ModeTCC && b.Try == "" && !ended && s.Phase != txn.PhaseRunning:
		// The client makes this try, so it may have been acknowledged. If it was not, the cancel releases it.
		return []txn.Op{txn.OpTry}
	}
	return nil
}

// replay is the calls of one branch, in order.
type replay struct {
	tx     *record.Tx
	branch *txn.Branch
	calls  []*engine.Call
	// endpoint is that of the branch's database.
	endpoint string
	// siblings are the endpoints of the participant's other databases, if the branch may be in one of them.
	// guessedElsewhere means that its gid names one of them, so that it cannot be replayed here.
	siblings         []string
	guessedElsewhere bool
	// mayBeCleaned means that the database lacks the branch, has deleted rows by age, and may have had this one.
	mayBeCleaned bool
	// answer is that of the call that has failed.
	answer engine.CallResult
}

func (p *replay) String() string {
	return fmt.Sprintf("%s of branch %s of %s: %s", p.calls[0].OpWord, p.branch.ID, p.tx.State.Gid, p.answer.Text)
}

// lastOp is the operation whose barrier row shows that nothing is left to do.
func (p *replay) lastOp() string { return p.calls[len(p.calls)-1].Op.String() }

// participantOf returns the database of a branch of a transaction in slot n, or nil if it is not registered.
func participantOf(table *registry.Table, b *txn.Branch, n int) *registry.Participant {
	database, _ := table.SplitDatabase(cmp.Or(b.Confirm, b.Try, b.Cancel), b.Account, b.Payload, n)
	return database
}

// replaysOf returns the calls of a transaction that went to this database.
func (r *recovery) replaysOf(tx *record.Tx) []*replay {
	return slices.DeleteFunc(r.candidatesOf(tx), func(p *replay) bool { return p.guessedElsewhere })
}

// candidatesOf also returns those that may have. They are only for notPosted.
func (r *recovery) candidatesOf(tx *record.Tx) (all []*replay) {
	s, n := &tx.State, slot.Of(string(tx.State.Gid))
	var applies []*engine.Call
	if s.Mode == txn.ModeTCC && r.Applier != nil {
		applies, _ = r.Applier.Posts(tx, n, r.Region) // A participant that is not registered does not use this database.
	}
	for i := range s.Branches {
		b, ops := &s.Branches[i], acknowledged(s, i)
		database := participantOf(r.table, b, n)
		if database == nil || len(ops) == 0 {
			continue
		}
		account := r.table.AccountSlot(cmp.Or(b.Confirm, b.Try, b.Cancel), b.Account, b.Payload, n)
		region := database.DataRegion(account, r.owners[account], r.Place.RegionName)
		p := &replay{tx: tx, branch: b}
		apply := slices.IndexFunc(applies, func(c *engine.Call) bool { return c.Branch == b.ID })
		switch {
		case apply >= 0 && slices.Contains(ops, txn.OpConfirm): // Replicas have it too.
			region = r.Region
			p.calls = applies[apply : apply+1]
		case apply >= 0 && ops[0] == txn.OpTry && database.Can.Hold && region == r.Region:
			p.calls = []*engine.Call{applier.AsHold(applies[apply], s)}
		default:
			p.calls = r.callsOf(s, i, ops)
		}
		p.endpoint = database.Endpoints[region]
		own, siblings := r.siblingsOf(b, region)
		if own != "" {
			p.endpoint, p.siblings, p.guessedElsewhere = own, siblings, own != p.endpoint
		}
		if len(p.calls) > 0 && (own != "" || r.usedBy(database, region)) {
			all = append(all, p)
		}
	}
	return all
}

// usedBy reports whether a participant's endpoint in a region uses this database. A region that is away may not have bound a shared one yet.
func (r *recovery) usedBy(database *registry.Participant, region string) bool {
	bindings := r.Witness.Bindings()
	id := bindings[participantstore.Site{Region: region, Database: database.Name}].ID
	if id == "" && database.EffectivePlacement() == registry.Shared {
		id = bindings[participantstore.Site{Region: r.Region, Database: database.Name}].ID
	}
	return id == r.identity.ID
}

// callsOf returns nothing if an operation has no address. The try of a rebuilt transaction has none, so its confirm is sent alone:
// that posts a hold that the database still has, and otherwise fails, so that the loss is reported.
func (r *recovery) callsOf(s *txn.State, i int, ops []txn.Op) (calls []*engine.Call) {
	b := &s.Branches[i]
	for _, op := range ops {
		c := r.call(s, b, op)
		switch {
		case op == txn.OpTry && strings.HasSuffix(b.Confirm, txn.SettlePath):
			continue
		case op == txn.OpConfirm, b.Message, s.Mode == txn.ModeMsg:
			c.URL = b.Confirm
		case op == s.ForwardOp():
			c.URL = cmp.Or(b.Try, tryAddress(b.Confirm))
			if b.UseResults {
				for _, j := range b.After {
					c.Results = append(c.Results, engine.BranchResult{Branch: s.Branches[j].ID, Body: s.Branches[j].Result})
				}
			}
		default:
			c.URL = b.Cancel
		}
		if c.URL == "" {
			return nil
		}
		calls = append(calls, c)
	}
	return calls
}

// tryAddress returns where the SDK serves the try of a confirm, or "". A client that makes its own tries does not register that.
func tryAddress(confirm string) string {
	if service, isGRPC := strings.CutSuffix(confirm, "/Confirm"); isGRPC {
		return service + "/Try"
	}
	path, query, hasQuery := strings.Cut(confirm, "?")
	base, ok := strings.CutSuffix(path, "/confirm")
	switch {
	case !ok:
		return ""
	case hasQuery:
		return base + "/try?" + query
	}
	return base + "/try"
}

// call returns a call without its address.
func (r *recovery) call(s *txn.State, b *txn.Branch, op txn.Op) *engine.Call {
	n := slot.Of(string(s.Gid))
	epoch := uint64(r.owners[n].Epoch)
	return &engine.Call{
		Gid: s.Gid, Slot: n, Epoch: epoch, Mode: s.Mode, Branch: b.ID, Op: op, OpWord: op.String(), Protocol: s.Opt.Protocol, Payload: b.Payload,
		Headers: s.Opt.Headers, Timeout: s.RequestTimeout(), Account: b.Account, AccountSlot: n, AccountEpoch: epoch, Global: s.Opt.Durability == txn.Global,
	}
}

// callsAtOnce bounds the concurrent calls whose order does not matter.
const callsAtOnce = 128

// play makes the calls, and returns the replays that are left. It repeats those while any succeeds, because a debit may need a later credit.
func (r *recovery) play(all []*replay) []*replay {
	for {
		before := len(all)
		for done := 0; done < before; {
			// Applies commute. Other calls run the participant's own checks, so they keep their order.
			count := 1
			for commute := func(i int) bool { return all[i].calls[0].OpWord == applier.OpWord }; count < callsAtOnce && done+count < before && commute(done) && commute(done+count); {
				count++
			}
			var running sync.WaitGroup
			for _, p := range all[done : done+count] {
				running.Go(func() { r.playOne(p) })
			}
			running.Wait()
			done += count
			r.report(fmt.Sprintf("replayed %d of %d branches", done, before))
		}
		all = slices.DeleteFunc(all, func(p *replay) bool { return len(p.calls) == 0 })
		if len(all) == 0 || len(all) == before {
			return all
		}
	}
}

// playOne removes the calls that succeed.
func (r *recovery) playOne(p *replay) {
	for len(p.calls) > 0 {
		answered := make(chan engine.CallResult, 1)
		call := *p.calls[0]
		call.Recovery = true
		r.Invoker.Start(&call, func(result engine.CallResult) { answered <- result })
		if p.answer = <-answered; p.answer.Outcome != txn.Done { // The invoker ends its calls with the process.
			return
		}
		p.calls = p.calls[1:]
	}
}
