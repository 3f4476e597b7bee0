package arbiter

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// RaiseRecordFormat sets Deployment.RecordFormat, unless it is already at least version. It is safe to repeat.
func (a *Arbiter) RaiseRecordFormat(ctx context.Context, version int) error {
	for {
		d, rev, err := a.deployment(ctx)
		if err != nil || d.RecordFormat >= version {
			return err
		}
		d.RecordFormat = version
		_, err = a.settle(ctx, func(t clientv3.Txn) clientv3.Txn {
			return t.If(clientv3.Compare(clientv3.ModRevision(deploymentKey), "=", rev)).Then(clientv3.OpPut(deploymentKey, mustJSON(d)))
		})
		if err != nil {
			return fmt.Errorf("write record format %d: %w", version, err)
		}
	}
}
