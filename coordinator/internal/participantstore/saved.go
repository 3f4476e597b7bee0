package participantstore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/format"
)

// This file keeps the positions in the region's etcd. Each coordinator process has its own key, so no write needs a read.

const keyPrefix = etcdstore.Prefix + "participant-stores/"

// savedPositions is a key's value. Sequence has a fixed width and comes first, so a later value sorts higher.
type savedPositions struct {
	Sequence  string      `json:"sequence"`
	Positions []Knowledge `json:"positions"`
}

// Open reads the bindings and the stored positions. It takes over the other processes' keys, so that those of past ones do not remain.
func (w *Witness) Open(ctx context.Context) error {
	w.key = keyPrefix + rand.Text()
	w.replicaReads.Fetch, w.replicaReads.Timeout = w.readReplicas, checkTimeout
	if err := w.readBindings(ctx); err != nil {
		return fmt.Errorf("read the participants' databases from the arbiter: %w", err)
	}
	// A coordinator that died may have left one. Deleting a running one only makes its entry repeat.
	if _, err := w.Etcd.Delete(ctx, announcementPrefix, clientv3.WithPrefix()); err != nil {
		return fmt.Errorf("delete old announcements of participants: %w", err)
	}
	return w.takeOver(ctx)
}

// takeOver stores the contents of the other processes' keys in this one's, and deletes them. A running process writes its key again.
func (w *Witness) takeOver(ctx context.Context) error {
	keys, stored, err := w.learnFrom(ctx, w.Etcd)
	if err == nil {
		w.adoptForkRecords(stored)
		err = w.Save(ctx)
	}
	if errors.Is(err, rpctypes.ErrNoSpace) { // A full etcd must not prevent a start. The other keys stay until the next one.
		return nil
	}
	for _, kv := range keys {
		if err == nil && string(kv.Key) != w.key {
			unchanged := clientv3.Compare(clientv3.ModRevision(string(kv.Key)), "=", kv.ModRevision)
			_, err = w.Etcd.Txn(ctx).If(unchanged).Then(clientv3.OpDelete(string(kv.Key))).Commit()
		}
	}
	if err != nil {
		return fmt.Errorf("take over the participants' positions in etcd: %w", err)
	}
	return nil
}

// learnFrom returns the keys that it has read, and their contents.
func (w *Witness) learnFrom(ctx context.Context, cluster clientv3.KV) (_ []*mvccpb.KeyValue, stored []Knowledge, _ error) {
	got, err := cluster.Get(ctx, keyPrefix, clientv3.WithPrefix())
	if err != nil {
		return nil, nil, fmt.Errorf("read the participants' positions: %w", err)
	}
	for _, kv := range got.Kvs {
		var saved savedPositions
		if err := format.Positions.CheckJSON(string(kv.Key), kv.Value); err != nil {
			return nil, nil, err
		}
		if err := json.Unmarshal(kv.Value, &saved); err != nil {
			return nil, nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
		w.learn(saved.Positions)
		stored = append(stored, saved.Positions...)
	}
	return got.Kvs, stored, nil
}

// unsaved returns the write that stores the positions, or nil if etcd has them. Call stored after it has succeeded.
func (w *Witness) unsaved() (_ *engine.Rising, stored func(), _ error) {
	w.mu.Lock()
	current := w.version == w.saved
	w.mu.Unlock()
	if current {
		return nil, func() {}, nil
	}
	write, version, err := w.write()
	return write, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.saved = max(w.saved, version)
	}, err
}

func (w *Witness) write() (_ *engine.Rising, version uint64, _ error) {
	w.mu.Lock()
	version = w.version
	saved := savedPositions{Sequence: fmt.Sprintf("%020d", version), Positions: w.knowledge()}
	w.mu.Unlock()
	value, err := json.Marshal(saved)
	return &engine.Rising{Key: w.key, Value: string(value)}, version, err
}

// saveIn stores the positions in any of the region's clusters.
func (w *Witness) saveIn(ctx context.Context, cluster clientv3.KV) error {
	if cluster == w.Etcd {
		return w.Save(ctx)
	}
	write, _, err := w.write()
	if err == nil {
		_, err = cluster.Do(ctx, etcdstore.RisingOp(write))
	}
	if err != nil {
		return fmt.Errorf("store the participants' positions: %w", err)
	}
	return nil
}

// Save stores the positions now.
func (w *Witness) Save(ctx context.Context) error {
	write, stored, err := w.unsaved()
	if write == nil || err != nil {
		return err
	}
	if _, err := w.Etcd.Do(ctx, etcdstore.RisingOp(write)); err != nil {
		return fmt.Errorf("store the participants' positions: %w", err)
	}
	stored()
	return nil
}

// Beside returns a store that writes the positions in the transaction of each batch.
func (w *Witness) Beside(store engine.Store) engine.Store { return witnessedStore{store, w} }

type witnessedStore struct {
	engine.Store
	w *Witness
}

// Commit implements engine.Store.
func (s witnessedStore) Commit(ctx context.Context, b *engine.Batch) error {
	write, stored, err := s.w.unsaved()
	if err != nil {
		return err
	}
	with := *b
	with.Beside = write
	if err := s.Store.Commit(ctx, &with); err != nil {
		return err
	}
	stored()
	return nil
}

// Claim implements engine.Store. An announcement has not awaited this coordinator for these slots, but has stored its token before.
func (s witnessedStore) Claim(ctx context.Context, holder string, slots []int, epoch func(n int) uint64) ([]engine.Claim, error) {
	claims, err := s.Store.Claim(ctx, holder, slots, epoch)
	if len(claims) == 0 {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout) // A slow claim has used up its own deadline.
	defer cancel()
	if _, _, unread := s.w.learnFrom(ctx, s.w.Etcd); unread != nil {
		return nil, unread
	}
	return claims, err
}
