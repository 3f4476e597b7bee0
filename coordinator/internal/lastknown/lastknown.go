// Package lastknown keeps in a region's etcd what replication needs from the arbiter, so that the region receives events without it.
package lastknown

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	deploymentKey = etcdstore.Prefix + "last-known/deployment"
	sealsPrefix   = etcdstore.Prefix + "last-known/seals/"
	// writesAtOnce stays below etcd's limits for one transaction.
	writesAtOnce = 32
)

// Deployment is what the arbiter last said about the regions.
type Deployment struct {
	Regions  arbiter.Deployment `json:"regions"`
	Identity arbiter.Identity   `json:"identity"`
}

// slotSeals has all seals of the epochs before Epoch. That stays true, because an epoch begins only after those are written.
type slotSeals struct {
	Deployment string      `json:"deployment"`
	Epoch      slot.Epoch  `json:"epoch"`
	Seals      []slot.Seal `json:"seals"`
}

// Cache is safe for concurrent use, but only one goroutine may call Update.
type Cache struct {
	etcd clientv3.KV
	log  *slog.Logger
	// Deployment is nil unless Open has found one.
	Deployment *Deployment

	stored string
	seals  [slot.Count]atomic.Pointer[slotSeals]
}

// Open reads what the region's coordinators have stored.
func Open(ctx context.Context, etcd clientv3.KV, log *slog.Logger) (*Cache, error) {
	got, err := etcd.Get(ctx, etcdstore.Prefix+"last-known/", clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read what the arbiter last said: %w", err)
	}
	c := &Cache{etcd: etcd, log: log}
	for _, kv := range got.Kvs {
		if string(kv.Key) == deploymentKey {
			c.stored = string(kv.Value)
			err = json.Unmarshal(kv.Value, &c.Deployment)
		} else if n, notSlot := strconv.ParseUint(strings.TrimPrefix(string(kv.Key), sealsPrefix), 10, 16); notSlot == nil && n < slot.Count {
			c.seals[n].Store(&slotSeals{})
			err = json.Unmarshal(kv.Value, c.seals[n].Load())
		}
		if err != nil {
			return nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
	}
	return c, nil
}

// SealsBefore returns at least the seals that precede an epoch of a slot, if those are known. A slot's first epoch has none.
func (c *Cache) SealsBefore(deployment string, n int, epoch slot.Epoch) (_ []slot.Seal, isKnown bool) {
	if known := c.seals[n].Load(); known != nil && known.Deployment == deployment {
		return known.Seals, epoch <= known.Epoch
	}
	return nil, epoch == slot.Initial(epoch.Region())
}

// Update stores what has changed. It waits with the seals until no slot moves.
func (c *Cache) Update(ctx context.Context, a *arbiter.Arbiter, d Deployment, owners *slot.Map) error {
	value, err := json.Marshal(d)
	if err == nil && string(value) != c.stored {
		_, err = c.etcd.Put(ctx, deploymentKey, string(value))
	}
	if err != nil {
		return fmt.Errorf("store the list of regions: %w", err)
	}
	c.stored = string(value)
	if owners == nil || slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Status != slot.Active }) {
		return nil
	}
	var changed []int
	for n, owner := range owners {
		if _, isKnown := c.SealsBefore(d.Identity.ID, n, owner.Epoch); !isKnown {
			changed = append(changed, n)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return c.storeSeals(ctx, a, d.Identity.ID, changed)
}

// storeSeals reads the owners again, because a restored arbiter lacks the seals of the epochs that this process has seen.
func (c *Cache) storeSeals(ctx context.Context, a *arbiter.Arbiter, deployment string, slots []int) error {
	owners, err := a.Owners(ctx)
	if err != nil {
		return err
	}
	seals, err := a.AllSeals(ctx)
	if err != nil {
		return err
	}
	for part := range slices.Chunk(slices.DeleteFunc(slots, func(n int) bool { return owners[n].Status != slot.Active }), writesAtOnce) {
		known := map[int]*slotSeals{}
		var puts []clientv3.Op
		for _, n := range part {
			known[n] = &slotSeals{deployment, owners[n].Epoch, seals[n]}
			value, err := json.Marshal(known[n])
			if err != nil {
				return err
			}
			puts = append(puts, clientv3.OpPut(sealsPrefix+strconv.Itoa(n), string(value)))
		}
		if _, err := c.etcd.Txn(ctx).Then(puts...).Commit(); err != nil {
			return fmt.Errorf("store the seals of %d slots: %w", len(part), err)
		}
		for n, stored := range known {
			c.seals[n].Store(stored)
		}
	}
	c.log.Info("stored the seals of moved slots, for an outage of the arbiter", "slots", len(slots))
	return nil
}
