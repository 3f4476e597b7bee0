package redisbarrier

import (
	"context"
	"fmt"
	"regexp"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

var (
	errSharded = fmt.Errorf("%w: Redis Cluster and sharded clients are not supported, because the keys of one call must be on one node; "+
		"use a single primary, or put the same {hash tag} in Options.Prefix, every gid and every business key", barrier.ErrInvalid)
	hashTag = regexp.MustCompile(`^[^{]*\{[^}]+\}`)
)

// checkClient refuses a client that spreads keys over nodes.
func (o Options) checkClient(client redis.UniversalClient) error {
	_, sharded := client.(*redis.ClusterClient)
	if ring, ok := client.(*redis.Ring); ok {
		sharded = len(ring.Options().Addrs) > 1
	}
	if sharded && !hashTag.MatchString(o.Prefix) {
		return errSharded
	}
	return nil
}

// checkServer also refuses a plain client that is connected to a cluster node.
func (o Options) checkServer(ctx context.Context, client redis.UniversalClient) error {
	if err := o.checkClient(client); err != nil {
		return err
	}
	err := client.Exists(ctx, o.fence(0), o.fence(1)).Err()
	if redis.HasErrorPrefix(err, "CROSSSLOT") {
		return errSharded
	}
	if redis.HasErrorPrefix(err, "NOPERM") { // the barrier itself does not need EXISTS
		return nil
	}
	return err
}

// owner returns a client of the node that has the barrier's keys. A sharded client sends a command without a key, such as INFO, SCAN
// or CONFIG, to any node.
func (b *Barrier) owner(ctx context.Context) (node redis.Cmdable, err error) {
	switch client := b.client.(type) {
	case *redis.ClusterClient:
		node, err = client.MasterForKey(ctx, b.options.storeKey())
	case *redis.Ring:
		node, err = client.GetShardClientForKey(b.options.storeKey())
	default:
		return client, nil
	}
	if err != nil {
		return nil, fmt.Errorf("find the Redis node of the prefix %s: %w", b.options.Prefix, err)
	}
	return node, nil
}

// forgetOwner is called when the owner has failed a command. A node's own client follows no redirection, so the cluster's client
// must learn of a failover or a moved slot before the caller tries again.
func (b *Barrier) forgetOwner(ctx context.Context) {
	if cluster, ok := b.client.(*redis.ClusterClient); ok {
		cluster.ReloadState(ctx)
	}
}

// scan calls visit with each page of the keys that match pattern. It stays on one node, because a cursor means nothing to another.
func (b *Barrier) scan(ctx context.Context, pattern string, pageSize int64, visit func(keys []string) error) error {
	node, err := b.owner(ctx)
	if err != nil {
		return err
	}
	for cursor := uint64(0); ; {
		pipe := node.Pipeline()
		page := pipe.Scan(ctx, cursor, pattern, pageSize)
		if _, clustered := b.client.(*redis.ClusterClient); clustered {
			pipe.HMGet(ctx, b.options.fence(0), "epoch") // A node that has lost the slot refuses this, but would scan and find nothing.
		}
		if _, err := pipe.Exec(ctx); err != nil {
			b.forgetOwner(ctx)
			return err
		}
		var keys []string
		keys, cursor = page.Val()
		if err := visit(keys); err != nil || cursor == 0 {
			return err
		}
	}
}
