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
