package arbiter

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps the undecided transactions that a survivor must know of. A transaction's decision deletes its key.

func openKey(n int, gid string) string { return fmt.Sprintf("%s%04d/%s", openPrefix, n, gid) }

// KeepOpen stores d.Body, an undecided record, under the conditions of Decide. If the gid has a decision, it returns that instead.
//
// The value starts with the epoch, the holder's term and the record's version, and only rises. So a late write never replaces
// later progress. Calls that come at once share a transaction.
func (a *Arbiter) KeepOpen(ctx context.Context, d Decision, term int64, version int) ([]byte, error) {
	d.Term = term
	return a.dec.do(ctx, write{Decision: d, isOpen: true, version: version})
}

// OpenRecords returns all records of KeepOpen, by gid.
func (a *Arbiter) OpenRecords(ctx context.Context) (map[string][]byte, error) {
	return a.readOpen(ctx, openPrefix)
}

// OpenRecordsOf returns a slot's records of KeepOpen, by gid.
func (a *Arbiter) OpenRecordsOf(ctx context.Context, n int) (map[string][]byte, error) {
	return a.readOpen(ctx, openKey(n, ""))
}

func (a *Arbiter) readOpen(ctx context.Context, prefix string) (map[string][]byte, error) {
	kvs, err := a.readAll(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("read the open transactions: %w", err)
	}
	records := make(map[string][]byte, len(kvs))
	for _, kv := range kvs {
		_, records[openGid(kv.Key)], _ = bytes.Cut(kv.Value, []byte(" "))
	}
	return records, nil
}

func openGid(key []byte) string {
	_, gid, _ := strings.Cut(strings.TrimPrefix(string(key), openPrefix), "/")
	return gid
}

// OpenGids lists the gids of a slot that have an open record.
func (a *Arbiter) OpenGids(ctx context.Context, n int) ([]string, error) {
	kvs, err := a.readAll(ctx, openKey(n, ""), clientv3.WithKeysOnly())
	if err != nil {
		return nil, fmt.Errorf("list the open transactions of slot %d: %w", n, err)
	}
	gids := make([]string, len(kvs))
	for i, kv := range kvs {
		gids[i] = openGid(kv.Key)
	}
	return gids, nil
}

// CountOpen returns the number of open records in each of the given slots, without reading them.
func (a *Arbiter) CountOpen(ctx context.Context, slots []int) (*[slot.Count]int, error) {
	counts, err := a.countBySlot(ctx, openPrefix, slots)
	if err != nil {
		return nil, fmt.Errorf("count the open transactions: %w", err)
	}
	return counts, nil
}

// RemoveOpen deletes the open record of d.Gid if the slot is at d.Epoch, and a holder before d.Term has written it. It reports whether it deleted one.
func (a *Arbiter) RemoveOpen(ctx context.Context, d Decision) (bool, error) {
	key := openKey(d.Slot, d.Gid)
	isFromEarlierHolder := clientv3.Compare(clientv3.Value(key), "<", holderOrder(d, d.Term))
	remove := clientv3.OpTxn([]clientv3.Cmp{isAtEpoch(d.Slot, d.Epoch), isFromEarlierHolder}, []clientv3.Op{clientv3.OpDelete(key)}, nil)
	result, err := a.removals.do(ctx, remove)
	if err != nil {
		return false, fmt.Errorf("remove the open record of %q: %w", d.Gid, err)
	}
	return result.GetResponseTxn().GetSucceeded(), nil
}

// OpenRecord is a record of KeepOpen, as of one revision.
type OpenRecord struct {
	Gid      string
	Body     []byte
	revision int64
}

// ListOpen returns a slot's open records, for ResetOpen.
func (a *Arbiter) ListOpen(ctx context.Context, n int) ([]OpenRecord, error) {
	kvs, err := a.readAll(ctx, openKey(n, ""))
	if err != nil {
		return nil, fmt.Errorf("read the open transactions of slot %d: %w", n, err)
	}
	records := make([]OpenRecord, len(kvs))
	for i, kv := range kvs {
		_, body, _ := bytes.Cut(kv.Value, []byte(" "))
		records[i] = OpenRecord{Gid: openGid(kv.Key), Body: body, revision: kv.ModRevision}
	}
	return records, nil
}

// ResetOpen stores a listed record's Body as if no holder had written it, so that it refuses no holder's write.
// It does nothing if the record has changed since it was listed.
func (a *Arbiter) ResetOpen(ctx context.Context, r OpenRecord) error {
	key := openKey(slot.Of(r.Gid), r.Gid)
	_, err := a.settle(ctx, func(t clientv3.Txn) clientv3.Txn {
		return t.If(clientv3.Compare(clientv3.ModRevision(key), "=", r.revision)).Then(clientv3.OpPut(key, write{}.order()+string(r.Body)))
	})
	if err != nil {
		return fmt.Errorf("reset the open record of %q: %w", r.Gid, err)
	}
	return nil
}

func isAtEpoch(n int, epoch slot.Epoch) clientv3.Cmp {
	return clientv3.Compare(clientv3.Value(epochKey(n)), "=", epochValue(epoch))
}
