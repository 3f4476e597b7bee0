package arbiter

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// ErrRemoved means that a region has left the deployment.
var ErrRemoved = errors.New("it was removed from the deployment, and its name cannot be used again")

// WasRemoved reports whether a region has left the deployment.
func (d *Deployment) WasRemoved(region string) bool { return slices.Contains(d.Removed, region) }

// Members returns the regions that have not been removed. Use Index for their indexes.
func (d *Deployment) Members() []string {
	return slices.DeleteFunc(slices.Clone(d.Regions), d.WasRemoved)
}

// RemoveRegion marks a region as removed, in a transaction that proves that no slot involves it. It is safe to repeat.
func (a *Arbiter) RemoveRegion(ctx context.Context, region string) error {
	for {
		d, rev, err := a.deployment(ctx)
		if err != nil || d.WasRemoved(region) {
			return err
		}
		if d.Index(region) == 0 {
			return fmt.Errorf("no region %q in %v", region, d.Regions)
		}
		before, err := a.cli.Get(ctx, deploymentKey, clientv3.WithCountOnly())
		if err != nil {
			return fmt.Errorf("read the arbiter's revision: %w", err)
		}
		owners, err := a.Owners(ctx)
		if err != nil {
			return err
		}
		for n, owner := range owners {
			if owner.Region == region || owner.To == region || owner.LostBy(d.Index(region)) != 0 {
				return fmt.Errorf("slot %d still involves region %s: %w", n, region, ErrChanged)
			}
		}
		d.Removed = append(d.Removed, region)
		resp, err := a.settle(ctx, func(t clientv3.Txn) clientv3.Txn {
			return t.If(
				clientv3.Compare(clientv3.ModRevision(deploymentKey), "=", rev),
				clientv3.Compare(clientv3.ModRevision(ownPrefix), "<", before.Header.Revision+1).WithPrefix(),
			).Then(clientv3.OpPut(deploymentKey, mustJSON(d)))
		})
		if err != nil {
			return fmt.Errorf("remove region %s: %w", region, err)
		}
		if resp.Succeeded {
			return nil
		}
	}
}
