package arbiter

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the table rows that depend on something besides their own revision.

// PutWhile is Put on the condition that holds is true of the owners at the moment of the write. Otherwise it returns ErrChanged.
// It also returns ErrChanged after a write whose response was lost, so read the row again.
func (a *Arbiter) PutWhile(ctx context.Context, table string, row Row, holds func(*slot.Map) bool) error {
	owners, rev, err := a.owners(ctx)
	if err != nil {
		return err
	}
	if holds(owners) {
		key := tablePrefix + table + "/" + row.Key
		unchanged := clientv3.Compare(clientv3.ModRevision(ownPrefix), "<", rev+1).WithPrefix()
		resp, err := a.settle(ctx, func(t clientv3.Txn) clientv3.Txn {
			return t.If(unchanged, clientv3.Compare(clientv3.ModRevision(key), "=", row.Rev)).Then(clientv3.OpPut(key, string(row.Value)))
		})
		if err != nil {
			return fmt.Errorf("write %s %q: %w", table, row.Key, err)
		}
		if resp.Succeeded {
			return nil
		}
	}
	return fmt.Errorf("%s %q: %w", table, row.Key, ErrChanged)
}

// announceSeconds is how long an announcement outlives a process that is killed.
const announceSeconds = 5

// Announce keeps a row in a table until ctx ends or the arbiter stops answering. The row depends on a lease, so use it only to inform.
func (a *Arbiter) Announce(ctx context.Context, table, key string, value []byte) error {
	lease, err := a.cli.Grant(ctx, announceSeconds)
	if err == nil {
		_, err = a.cli.Put(ctx, tablePrefix+table+"/"+key, string(value), clientv3.WithLease(lease.ID))
	}
	var renewals <-chan *clientv3.LeaseKeepAliveResponse
	if err == nil {
		renewals, err = a.cli.KeepAlive(ctx, lease.ID)
	}
	if err != nil {
		return fmt.Errorf("announce %s %q: %w", table, key, err)
	}
	for range renewals {
	}
	if ctx.Err() == nil {
		return errors.New("the announcement's lease has expired")
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, err = a.cli.Revoke(ctx, lease.ID)
	return err
}
