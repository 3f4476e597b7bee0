package witness

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// Runbook is the page of the manual for a refusal.
const Runbook = "runbooks/stores-refused.md"

const (
	// refusalTable has a row for each running coordinator whose stores are refused. resetTable has the orders for them, under the same keys.
	refusalTable = "stores-refused"
	resetTable   = "stores-reset"
	// resetOps stays below etcd's limit of operations in a transaction.
	resetOps = 100
)

// Refusal is the error of stores that must not serve.
type Refusal struct {
	// Cause continues the sentence "The coordinator serves nothing, because".
	Cause string
}

func (r *Refusal) Error() string {
	return "this coordinator serves nothing, because " + r.Cause + "; see docs/" + Runbook
}

// Refused is a running coordinator whose stores are refused.
type Refused struct {
	Region string `json:"region"`
	// Member is its id. Address is its host and admin port.
	Member  string `json:"member"`
	Address string `json:"address"`
	Cause   string `json:"cause"`
	// Moved means that only --refuse-moved-etcd refuses it; see ConfirmMoved.
	Moved bool `json:"moved,omitempty"`
	// Cluster is the position of its etcd among the region's Clusters.
	Cluster  int `json:"cluster"`
	Clusters int `json:"clusters"`
	// Announced is the arbiter's revision of the refusal.
	Announced int64 `json:"-"`
}

// ListRefused returns the coordinators whose stores are refused, in all regions.
func ListRefused(ctx context.Context, a *arbiter.Arbiter) ([]Refused, error) {
	rows, err := a.List(ctx, refusalTable, "")
	if err != nil {
		return nil, err
	}
	all := make([]Refused, len(rows))
	for i, row := range rows {
		if err := json.Unmarshal(row.Value, &all[i]); err != nil {
			return nil, fmt.Errorf("the arbiter's row %s/%s: %w", refusalTable, row.Key, err)
		}
		all[i].Announced = row.Rev
	}
	return all, nil
}

// OrderReset tells a refused coordinator to make its etcd blank. It obeys once its region owns none of that etcd's slots.
// The order names one run of one process, so it cannot reach stores that the operator has not seen.
func OrderReset(ctx context.Context, a *arbiter.Arbiter, r Refused) error {
	_, err := a.Put(ctx, resetTable, arbiter.Row{Key: r.Member, Value: []byte(r.Region)})
	return err
}

// Code returns the value of --rebind-stores that accepts the refused stores as they are.
func (g *Guard) Code(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	s, err := g.read(ctx)
	if err != nil {
		return "", err
	}
	return s.code(), nil
}

// Await announces a refusal, and returns nil when the stores should be checked again from the start.
func (g *Guard) Await(ctx context.Context, member, address string, refusal *Refusal) error {
	value, err := json.Marshal(Refused{Region: g.Region, Member: member, Address: address, Cause: refusal.Cause, Moved: refusal.IsMoved(), Cluster: g.Cluster, Clusters: g.Clusters})
	if err != nil {
		return err
	}
	var announcing sync.WaitGroup
	defer announcing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	announcing.Go(func() {
		for ; ctx.Err() == nil; pause(ctx) {
			if err := g.Arbiter.Announce(ctx, refusalTable, member, value); err != nil {
				g.Log.Warn("the refusal is not shown in lockstep region status", "err", err)
			}
		}
	})
	for ; ctx.Err() == nil; pause(ctx) {
		s, _, err := g.check(ctx)
		if err == nil {
			return nil
		}
		if s != nil { // still refused
			err = errors.Join(g.acceptMoveOnOrder(ctx, member), g.resetOnOrder(ctx, member, s))
		}
		if err != nil && !errors.Is(err, errRace) && ctx.Err() == nil {
			g.Log.Warn("the refused stores could not be checked or reset; retrying", "err", err)
		}
	}
	return ctx.Err()
}

func pause(ctx context.Context) {
	delay.Wait(ctx, turnEvery/2)
}

// resetOnOrder makes the etcd blank, as after lost disks. An outdated etcd shows decided transactions as undecided, and the
// slots' new owner would take such a record as proof of an abort.
func (g *Guard) resetOnOrder(ctx context.Context, member string, s *state) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	order, err := g.Arbiter.Get(ctx, resetTable, member)
	if err != nil || order.Rev == 0 {
		return err
	}
	owners, err := g.Arbiter.Owners(ctx)
	if err != nil || !g.idle(owners) {
		return err
	}
	first, last := g.slots()
	ops, err := etcdstore.Forgetting(ctx, g.Etcd, first, last)
	if err != nil {
		return err
	}
	// The journal's receipts are void too: the region fetches its events from the others.
	ops = append(ops, clientv3.OpDelete(etcdstore.Prefix+"receipt/", clientv3.WithPrefix()), clientv3.OpDelete(localKey))
	// Each part compares the record, so that a slow coordinator deletes nothing after another has finished the reset.
	rev, err := writeLocal(ctx, g.Etcd, local{Version: s.local.Version, Mark: "its etcd is being reset"}, s.localRev)
	if err != nil {
		return err
	}
	if survival.AnyStrict(owners) { // No operator has had the chance to keep a copy.
		if err := g.setAside(ctx, rev); err != nil {
			return err
		}
	}
	for part := range slices.Chunk(ops, resetOps) {
		if _, err := commitAt(ctx, g.Etcd, rev, part...); err != nil {
			return err
		}
	}
	g.Log.Warn("the etcd was reset by lockstep region recover: its slots and undecided records are deleted")
	return g.Arbiter.Delete(ctx, resetTable, member, order.Rev)
}
