package storerecovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file turns a transaction's record into the calls that the database has acknowledged, and makes them again.

// acknowledged returns the state that a participant has acknowledged for branch i.
// There is none for XA and workflows, whose clients do the work.
func acknowledged(s *txn.State, i int) (_ posting.Goal, ok bool) {
	b := &s.Branches[i]
	// A record in memory may be decided before that is durable. An answered or repeated call proves that it is.
	ended := b.Two.Status == txn.OpDone
	switch commit := s.Phase.Commit(); {
	case s.Mode == txn.ModeXA, s.Mode == txn.ModeWorkflow:
		return 0, false
	case b.Message, s.Mode == txn.ModeMsg:
		return posting.Posted, commit && ended
	case s.Mode == txn.ModeTCC && commit && (ended || b.Two.Attempts > 1):
		return posting.Posted, true
	case ended && !commit && s.Phase.Decided() && b.Cancel != "":
		return posting.Released, true
	case b.One.Status == txn.OpDone:
		return posting.Held, true
	case s.Mode == txn.ModeTCC && commit && !s.IsVoid(i): // A record that a failover has read from its decision says nothing of the tries.
		return posting.Held, true
	}
	// The client makes this try, so it may have been acknowledged. If it was not, the cancel releases it.
	return posting.Held, s.Mode == txn.ModeTCC && b.Try == "" && !ended && s.Phase != txn.PhaseRunning
}

// replay is the calls of one branch, in order.
type replay struct {
	posting.Record
	calls []*engine.Call
	// siblings are the endpoints of the participant's other databases, if the branch may be in one of them.
	// guessedElsewhere means that its gid names one of them, so that it cannot be replayed here.
	siblings         []string
	guessedElsewhere bool
	// mayBeCleaned means that the database lacks the branch, has deleted rows by age, and may have had this one.
	mayBeCleaned bool
	// failure is that of the first call that is left.
	failure error
}

func (p *replay) String() string {
	return fmt.Sprintf("branch %s of %s, whose %v", p.Branch.ID, p.Tx.Gid, p.failure)
}

// replayOf has no calls if an operation has no address.
func replayOf(record posting.Record) *replay {
	return &replay{Record: record, calls: posting.Decide(record, posting.Evidence{}, posting.Recover).Calls}
}

func (r *recovery) routed(s *txn.State, b *txn.Branch, goal posting.Goal) posting.Record {
	return posting.Routed(s, b, goal, r.owners[slot.Of(string(s.Gid))].Epoch)
}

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
	for i := range s.Branches {
		b := &s.Branches[i]
		goal, ok := acknowledged(s, i)
		database := participantOf(r.table, b, n)
		if database == nil || !ok {
			continue
		}
		account := r.table.AccountSlot(cmp.Or(b.Confirm, b.Try, b.Cancel), b.Account, b.Payload, n)
		region := database.DataRegion(account, r.owners[account], r.Place.RegionName)
		record := r.routed(s, b, goal)
		if replica, ok := posting.Replica(r.table, s, b, n, r.Region); ok && s.Mode == txn.ModeTCC && r.Replica != nil {
			// Replicas have each posting, and only the home has a hold.
			if goal == posting.Posted || goal == posting.Held && database.Can.Hold && region == r.Region {
				record.Site, region = replica.Site, r.Region
			}
		}
		p := replayOf(record)
		p.Endpoint = database.Endpoints[region]
		own, siblings := r.siblingsOf(b, region)
		if own != "" {
			p.Endpoint, p.siblings, p.guessedElsewhere = own, siblings, own != p.Endpoint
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

// callsAtOnce bounds the concurrent calls whose order does not matter.
const callsAtOnce = 128

// play makes the calls, and returns the replays that are left. It repeats those while any succeeds, because a debit may need a later credit.
func (r *recovery) play(ctx context.Context, all []*replay) []*replay {
	for {
		before := len(all)
		for done := 0; done < before; {
			// Applies commute. Other calls run the participant's own checks, so they keep their order.
			count := 1
			for commute := func(i int) bool { return all[i].calls[0].OpWord == protocol.OpApply }; count < callsAtOnce && done+count < before && commute(done) && commute(done+count); {
				count++
			}
			var running sync.WaitGroup
			for _, p := range all[done : done+count] {
				running.Go(func() { r.playOne(ctx, p) })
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
func (r *recovery) playOne(ctx context.Context, p *replay) {
	for len(p.calls) > 0 {
		if p.failure = (posting.Runner{Invoker: r.Invoker}).Call(ctx, p.calls[0]); p.failure != nil {
			return
		}
		p.calls = p.calls[1:]
	}
}
