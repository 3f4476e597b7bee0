package planning

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file compares a transaction with the branches that a failed region has posted under its gid.
//
// While a slot is recovering, any of its transactions may be the altered repeat of a commit that was never replicated.
// The homes get only one of the two versions, because:
//  1. Each replicated database of a surviving region is fenced before it is asked. The failed region posts nothing there later.
//  2. The repeat commits only if all of them have answered, and it has every branch that they have posted.
//  3. The failed region's record is posted only as txn.State.WithLost allows.
//
// A failed region that still owns slots has homes too. If it is silent, the repeat commits without its answer, unless
// Planner.WaitForLostBranches is set. Its hand-back then lists a posting that contradicts the commit, and blocks its account.

// silencePause is how long a failed region's database is left out after a timeout, so that it does not slow every commit.
const silencePause = 5 * time.Second

// comparison has the answers of all those databases.
type comparison []*home

// compareWithPosted takes one round trip, and one more at its first use of a database after a failover.
func (p *Planner) compareWithPosted(ctx context.Context, s *txn.State) (comparison, error) {
	table, err := p.awaitTable(ctx)
	if err != nil {
		return nil, err
	}
	owners := p.Owners()
	return p.askDatabases(ctx, owners, survivingDatabases(table, owners, s))
}

// askDatabases returns those that have answered. It fails unless all others are optional.
func (p *Planner) askDatabases(ctx context.Context, owners *slot.Map, databases comparison) (comparison, error) {
	var all sync.WaitGroup
	for _, h := range databases {
		h.isOptional = h.isOptional && !p.WaitForLostBranches
		all.Go(func() {
			if h.isOptional {
				h.err = p.askBriefly(ctx, h, owners)
			} else {
				h.err = p.askFenced(ctx, h, owners)
			}
		})
	}
	all.Wait()
	databases = slices.DeleteFunc(databases, func(h *home) bool { return h.isOptional && h.err != nil && ctx.Err() == nil })
	for _, h := range databases {
		if h.err != nil {
			return nil, unplannedError{fmt.Errorf("%s in %s must say what a failed region has posted under this gid: %w", h.participant.Name, h.region, h.err)}
		}
	}
	return databases, nil
}

func (p *Planner) askFenced(ctx context.Context, h *home, owners *slot.Map) (err error) {
	if err = p.fence(ctx, h, owners); err == nil {
		h.answer, err = p.askHome(ctx, h)
	}
	return err
}

// askBriefly is askFenced for a database that may be down.
func (p *Planner) askBriefly(ctx context.Context, h *home, owners *slot.Map) error {
	if at, wasSilent := p.silent.Load(h.endpoint); wasSilent && time.Since(at.(time.Time)) < silencePause {
		return context.DeadlineExceeded
	}
	brief, cancel := context.WithTimeout(ctx, otherDatabasesPatience)
	defer cancel()
	err := p.askFenced(brief, h, owners)
	if err != nil && ctx.Err() == nil {
		p.warnOfSkipped(h, err, "transactions commit without the answer of a failed region that still owns slots, so an altered repeat can contradict a posting there; "+
			"fail over all of its slots, or set --wait-for-lost-branches")
		if brief.Err() != nil {
			p.silent.Store(h.endpoint, time.Now())
		}
	}
	return err
}

// warnOfSkipped logs once a minute that commits go on without a database's answer.
func (p *Planner) warnOfSkipped(h *home, cause error, message string) {
	key := [2]string{h.endpoint, message}
	if at, wasWarned := p.skipped.Load(key); !wasWarned || time.Since(at.(time.Time)) > time.Minute {
		p.skipped.Store(key, time.Now())
		p.Log.Warn(message, "gid", h.query.Gid, "participant", h.participant.Name, "region", h.region, "err", cause)
	}
}

// survivingDatabases gives each one the branches whose accounts it has, as their home or as a replica.
func survivingDatabases(table *registry.Table, owners *slot.Map, s *txn.State) (databases comparison) {
	mustAnswer := survivingRegions(table, owners, s)
	for _, participant := range table.Replicated() {
		for _, database := range participant.Databases() {
			asked := home{participant: participant, query: protocol.CommitQuery{Gid: string(s.Gid), Branches: []protocol.QueriedBranch{}, Repeat: true}}
			for i := range s.Branches {
				if at, b := queried(table, s, i); at != nil && at.DatabaseOf(b.Slot).Name == database.Name {
					asked.branches = append(asked.branches, i)
					asked.query.Branches = append(asked.query.Branches, b)
				}
			}
			for _, region := range slices.Sorted(maps.Keys(database.Endpoints)) {
				if mustAnswer[region] || hasHomes(owners, region) {
					asked.isOptional = !mustAnswer[region]
					asked.region, asked.endpoint = region, database.Endpoints[region]
					databases = append(databases, new(asked))
				}
			}
		}
	}
	return databases
}

// survivingRegions leaves out a failed region that still owns some slots, unless the transaction needs it anyway. It may be down.
func survivingRegions(table *registry.Table, owners *slot.Map, s *txn.State) map[string]bool {
	regions, failed := map[string]bool{owners[slot.Of(string(s.Gid))].Region: true}, owners.Unrecovered()
	for n := range owners {
		if !failed[owners[n].Epoch.Region()] {
			regions[owners[n].Region] = true
		}
	}
	for _, h := range homesOf(table, owners, s) {
		regions[h.region] = true
	}
	return regions
}

func hasHomes(owners *slot.Map, region string) bool {
	for n := range owners {
		if owners[n].Region == region {
			return true
		}
	}
	return false
}

// fence makes a database refuse the earlier owners of all recovering slots, unless that was done for the gid's slot.
func (p *Planner) fence(ctx context.Context, h *home, owners *slot.Map) error {
	own := slot.Of(h.query.Gid)
	last, wasFenced := p.fenced.Load(h.endpoint)
	if owners[own].Lost == 0 || wasFenced && last.(*slot.Map)[own].Epoch >= owners[own].Epoch {
		return nil
	}
	var fences []map[string]any
	for n := range owners {
		if owners[n].Lost != 0 {
			fences = append(fences, map[string]any{"slot": n, "epoch": owners[n].Epoch})
		}
	}
	raised := p.shared.DoChan(fmt.Sprintf("fence %p %s", owners, h.endpoint), func() (any, error) {
		return nil, protocol.Client{HTTP: p.HTTP, Endpoint: h.endpoint}.Post(context.WithoutCancel(ctx), protocol.Fence, fences, nil)
	})
	var err error
	select {
	case result := <-raised:
		err = result.Err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil && !isUnserved(err) { // Without that route, the operator must fence the region.
		return fmt.Errorf("raise its fences: %w", err)
	}
	p.fenced.Store(h.endpoint, owners)
	return nil
}

// alteration names a posted branch that the transaction lacks, or has with another effect.
func (c comparison) alteration(s *txn.State) error {
	for _, h := range c {
		for _, id := range h.answer.Posted {
			if !hasBranch(s, id) || c.isMoved(id) || slices.Contains(h.answer.Differing, id) {
				return fmt.Errorf("%s has posted branch %q before a failover, and this request lacks or alters it; the recovery of the failed region posts the original", h.participant.Name, id)
			}
		}
	}
	return nil
}

// isMoved reports whether a posted id now belongs to a database that has not posted it. Participants can share a barrier, so
// it is not enough that another database reports it.
func (c comparison) isMoved(id string) (isMoved bool) {
	for _, h := range c {
		if slices.ContainsFunc(h.query.Branches, func(b protocol.QueriedBranch) bool { return b.ID == id }) {
			if slices.Contains(h.answer.Posted, id) {
				return false
			}
			isMoved = true
		}
	}
	return isMoved
}

// provesCommit reports whether the gid was committed, with any branches.
func (c comparison) provesCommit() bool {
	return slices.ContainsFunc(c, func(h *home) bool { return h.answer.AnyPosted })
}

// contradiction says why the transaction cannot be the request that was committed. It is nil if nothing is posted.
func (c comparison) contradiction(s *txn.State) error {
	if !c.provesCommit() {
		return nil
	}
	return cmp.Or(c.alteration(s), c.defect(s))
}

// defect says why the transaction could not be posted as a whole, even if it needed no holds.
func (c comparison) defect(s *txn.State) (invalid error) {
	branches := slices.Clone(s.Branches)
	for _, h := range c {
		for n, report := range h.answer.Branches {
			b := &branches[h.branches[n]]
			b.Report = txn.Report{Participant: h.participant.Name, Changes: report.Changes}
			if report.Invalid {
				invalid = cmp.Or(invalid, unconfirmable(b.ID, report.Detail))
			}
		}
	}
	return cmp.Or(invalid, requireBalance(branches))
}

// unregisteredHold names a hold that belongs to none of the transaction's branches.
func (c comparison) unregisteredHold(s *txn.State) error {
	for _, h := range c {
		for _, id := range h.answer.Held {
			if !hasBranch(s, id) {
				return unconfirmable(txn.BranchID(id), "it was tried, but never registered")
			}
		}
	}
	return nil
}

func hasBranch(s *txn.State, id string) bool {
	return slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return string(b.ID) == id })
}
