package witness

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file gives an etcd that was restored without survivors the undecided transactions that the arbiter has of its slots.
//
// A restore breaks two assumptions about open records. An acknowledged transaction may be missing from the etcd, so its record is
// no orphan. And terms are revisions of the etcd, which start again, so the records of earlier holders would refuse the new ones.
// Each record is therefore stored in doubt, and then loses its term in the arbiter.
//
// No holder writes meanwhile: a coordinator serves only after the turn has advanced, and that fails every later write of this
// file to the etcd. The arbiter's record changes only after such a write, and only if it is still the one that was read.

const (
	takenAtOnce = 16
	// takeTimeout limits the listing of one slot, and the work on one record.
	takeTimeout = time.Minute
)

// restoredEtcd writes to a guard's etcd while its turn has the revision turnRev.
type restoredEtcd struct {
	guard   *Guard
	turnRev int64
}

// takeOpenRecords is safe to repeat.
func (r restoredEtcd) takeOpenRecords(ctx context.Context) error {
	slots, err := r.slotsWithOpenRecords(ctx)
	if err != nil {
		return err
	}
	for _, n := range slots {
		if err := r.takeSlot(ctx, n); err != nil {
			return fmt.Errorf("slot %d: %w", n, err)
		}
	}
	return nil
}

func (r restoredEtcd) slotsWithOpenRecords(ctx context.Context) (found []int, _ error) {
	g := r.guard
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	owners, err := g.Arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	var own []int
	for n, last := g.slots(); n <= last; n++ {
		if owners[n].Region == g.Region {
			own = append(own, n)
		}
	}
	counts, err := g.Arbiter.CountOpen(ctx, own)
	if err != nil {
		return nil, err
	}
	for _, n := range own {
		if counts[n] > 0 {
			found = append(found, n)
		}
	}
	return found, nil
}

func (r restoredEtcd) takeSlot(ctx context.Context, n int) error {
	listing, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	records, err := r.guard.Arbiter.ListOpen(listing, n)
	if err != nil {
		return err
	}
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(takenAtOnce)
	for _, open := range records {
		all.Go(func() error {
			if err := r.take(ctx, open); err != nil {
				return fmt.Errorf("transaction %q: %w", open.Gid, err)
			}
			return nil
		})
	}
	return all.Wait()
}

func (r restoredEtcd) take(ctx context.Context, open arbiter.OpenRecord) error {
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	tx, err := record.Decode(open.Body)
	if err != nil {
		return err
	}
	tx.PutInDoubt()
	if open.Body, err = tx.Encode(); err != nil {
		return err
	}
	var writes []clientv3.Op
	if isNews, err := r.isNews(ctx, &tx.State); err != nil {
		return err
	} else if isNews {
		writes = append(writes, clientv3.OpPut(etcdstore.RecordKey(tx.State.Gid), string(open.Body)))
	}
	if _, err := commitAt(ctx, r.guard.Etcd, r.turnRev, writes...); err != nil {
		return err
	}
	return r.guard.Arbiter.ResetOpen(ctx, open)
}

// isNews reports whether an open record has more than the restored stores. The arbiter may come from an older backup than they do.
func (r restoredEtcd) isNews(ctx context.Context, open *txn.State) (bool, error) {
	got, err := r.guard.Etcd.Get(ctx, etcdstore.RecordKey(open.Gid))
	if err != nil {
		return false, fmt.Errorf("read its record: %w", err)
	}
	if len(got.Kvs) == 0 {
		decided, err := r.guard.Journal.Get(ctx, open.Gid)
		if err != nil {
			return false, fmt.Errorf("ask the journal: %w", err)
		}
		return decided == nil, nil
	}
	stored, err := record.Decode(got.Kvs[0].Value)
	if err != nil {
		return false, err
	}
	return !stored.State.Phase.Decided() && open.IsAheadOf(&stored.State), nil
}
