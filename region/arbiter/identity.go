package arbiter

import (
	"context"
	"fmt"
)

// idKey is separate from the deployment record, because older releases drop unknown fields when they rewrite that record.
const idKey = Prefix + "id"

// Identity distinguishes a deployment from others on the same infrastructure.
type Identity struct {
	ID string
	// Upgraded means that a release without IDs created the deployment, so its own events may lack the ID.
	Upgraded bool
}

// Identity returns the ID that Init generated. An upgraded deployment's ID is derived from its creation time,
// so it survives restoring a backup from before the upgrade.
func (a *Arbiter) Identity(ctx context.Context) (Identity, error) {
	d, err := a.Deployment(ctx)
	if err != nil {
		return Identity{}, err
	}
	got, err := a.cli.Get(ctx, idKey)
	if err != nil {
		return Identity{}, fmt.Errorf("read the deployment ID: %w", err)
	}
	if len(got.Kvs) == 0 {
		return Identity{ID: fmt.Sprintf("created-%d", d.BegunMillis), Upgraded: true}, nil
	}
	return Identity{ID: string(got.Kvs[0].Value)}, nil
}

// ClusterID identifies the arbiter's etcd cluster. A change of members keeps it, and a restore to other members does not.
func (a *Arbiter) ClusterID(ctx context.Context) (uint64, error) {
	got, err := a.cli.Get(ctx, idKey)
	if err != nil {
		return 0, fmt.Errorf("read the arbiter's cluster ID: %w", err)
	}
	return got.Header.ClusterId, nil
}
