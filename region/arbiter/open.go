package arbiter

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// This file keeps the undecided transactions that a survivor must know of. A transaction's decision deletes its key.

func openKey(n int, gid string) string { return fmt.Sprintf("%s%04d/%s", openPrefix, n, gid) }

// KeepOpen stores d.Body, an undecided record, under the conditions of Decide. If the gid has a decision, it returns that instead.
//
// The value starts with the epoch, the holder's term and the number of branches, and only rises. So a late write never replaces
// a record that has more acknowledged branches.
func (a *Arbiter) KeepOpen(ctx context.Context, d Decision, term int64, branches int) ([]byte, error) {
	key, order := openKey(d.Slot, d.Gid), fmt.Sprintf("%020d.%020d.%05d ", d.Epoch, term, branches)
	isNewer := []clientv3.Cmp{clientv3.Compare(clientv3.Value(key), ">", order)}
	return a.unlessDecided(ctx, d, clientv3.OpTxn(isNewer, nil, []clientv3.Op{clientv3.OpPut(key, order+string(d.Body))}))
}

// OpenRecords returns the records of KeepOpen, by gid.
func (a *Arbiter) OpenRecords(ctx context.Context) (map[string][]byte, error) {
	kvs, err := a.readAll(ctx, openPrefix)
	if err != nil {
		return nil, fmt.Errorf("read the open transactions: %w", err)
	}
	records := map[string][]byte{}
	for _, kv := range kvs {
		_, gid, _ := strings.Cut(strings.TrimPrefix(string(kv.Key), openPrefix), "/")
		_, records[gid], _ = bytes.Cut(kv.Value, []byte(" "))
	}
	return records, nil
}
