package storerecovery

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file finds the transactions that are still open, in every region.

// OpenPath is the admin route at which a coordinator reports Service.Open. Its parameters are id and generation.
const OpenPath = participantstore.PositionsPath + "/open"

// Open is one coordinator's open transactions that use a registered participant, and its workflows, which may.
type Open struct {
	Records [][]byte `json:"records"`
	// Heads has the number of the last event of each slot that the coordinator holds. It was read after the records.
	Heads map[int]uint64 `json:"heads"`
}

// Open requires that the arbiter has reported a database's new generation, so that no later answer of an earlier one counts.
func (s *Service) Open(ctx context.Context, id string, generation int64) (out Open, _ error) {
	table := s.Witness.Table()
	if table == nil || s.Witness.Position(id).Generation < generation {
		return out, errors.New("the coordinator has not heard of the recovery from the arbiter yet")
	}
	registered := func(b txn.Branch) bool { return participantOf(table, &b, 0) != nil }
	var held []int
	var states []txn.State
	if err := s.Runner.Ask(ctx, func(c *engine.Core, _ int64) {
		held = slices.Clone(c.Ready())
		c.Each(func(r engine.Reply) {
			if r.State.Mode == txn.ModeWorkflow || slices.ContainsFunc(r.State.Branches, registered) {
				states = append(states, r.State)
			}
		})
	}); err != nil {
		return out, err
	}
	for _, state := range states {
		raw, err := (&record.Tx{State: state}).Encode()
		if err != nil {
			return out, err
		}
		out.Records = append(out.Records, raw)
	}
	heads, err := s.Runner.LastEvents(ctx)
	out.Heads = map[int]uint64{}
	for _, n := range held {
		if head, still := heads[n]; still {
			out.Heads[n] = head
		}
	}
	return out, err
}

// chain is the events of one region in one slot.
type chain struct{ origin, slot int }

// listing is the open transactions of all regions.
type listing struct {
	records []*record.Tx
	heads   map[chain]uint64
}

// listOpen needs the holder of every slot: a silent one may have a hold on any account. A database with only replicas has no holds.
func (r *recovery) listOpen(ctx context.Context) (listing, error) {
	all := listing{heads: map[chain]uint64{}}
	if !r.hasHomes() {
		return all, nil
	}
	deployment := r.Place.Deployment()
	for name, region := range r.Witness.Regions() {
		if !slices.ContainsFunc(r.owners[:], func(o slot.Owner) bool { return o.Region == name }) {
			continue
		}
		if err := r.listRegion(ctx, &all, name, deployment.Index(name), region.Admin); err != nil {
			return all, fmt.Errorf("list the open transactions of %s: %w", name, err)
		}
	}
	return all, nil
}

func (r *recovery) listRegion(ctx context.Context, all *listing, name string, origin int, addresses []string) error {
	query := url.Values{"id": {r.identity.ID}, "generation": {strconv.FormatInt(r.identity.Generation, 10)}}
	var failures error
	answered := false
	for _, address := range addresses {
		var open Open
		err := adminclient.Get(ctx, r.Witness.Admin, address+OpenPath+"?"+query.Encode(), answerBytesMax, &open)
		if failures = errors.Join(failures, err); err != nil {
			continue
		}
		answered = true
		for _, raw := range open.Records {
			tx, err := record.Decode(raw)
			if err != nil {
				return err
			}
			all.records = append(all.records, tx)
		}
		for n, head := range open.Heads {
			all.heads[chain{origin, n}] = max(all.heads[chain{origin, n}], head)
		}
	}
	for n, owner := range r.owners {
		// A slot that a failover has just taken may wait for this database before it gets a holder.
		// After a complete failover, the recovery must restore that slot's decisions before it makes the database a home.
		mayBeUnlisted := owner.Lost != 0 && answered && !owner.Risk.Complete
		if _, listed := all.heads[chain{origin, n}]; owner.Region == name && !listed && !mayBeUnlisted {
			return errors.Join(fmt.Errorf("no coordinator has reported slot %d; start the region, or fail it over", n), failures)
		}
	}
	return nil
}

// received returns how far this region's journal has each chain.
func (r *recovery) received() map[chain]uint64 {
	ends := map[chain]uint64{}
	r.Replica.Ends(func(origin, n int, seq uint64) { ends[chain{origin, n}] = seq })
	return ends
}

// awaitJournal waits until this region's journal has some chain heads.
func (r *recovery) awaitJournal(ctx context.Context, heads map[chain]uint64) error {
	if r.Replica == nil { // A coordinator lists each of its transactions until its own journal has it.
		return nil
	}
	return r.await(ctx, "the journal of "+r.Region, func() (goal, reached map[chain]uint64, _ error) {
		err := r.Replica.Refresh(ctx) // The journal may have gone back together with the participant's database.
		return heads, r.received(), err
	})
}

// await waits until every chain has reached its goal.
func (r *recovery) await(ctx context.Context, what string, read func() (goal, reached map[chain]uint64, _ error)) error {
	for {
		goal, reached, err := read()
		if err != nil {
			return fmt.Errorf("read the position of %s: %w", what, err)
		}
		var missing uint64
		for c, seq := range goal {
			missing += seq - min(seq, reached[c])
		}
		if missing == 0 {
			return nil
		}
		if !sameHomes(r.owners, r.Place.Owners()) {
			return errors.New("slots have moved during the recovery, so it starts again")
		}
		r.report(fmt.Sprintf("waiting for %d events to reach %s", missing, what))
		if err := delay.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}
