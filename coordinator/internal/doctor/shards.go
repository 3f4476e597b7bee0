package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
)

// shards checks each of a region's etcd clusters. If the journal is readable, it also checks the assignment of slots.
func (r *report) shards(ctx context.Context, c *config.Config, deployment string, readable bool) error {
	clusters, _, err := c.Shards()
	if err != nil {
		return err
	}
	clients := make([]*clientv3.Client, len(clusters))
	for i, endpoints := range clusters {
		one := *c
		one.EtcdEndpoints = endpoints
		var results report
		clients[i] = results.shard(ctx, &one, readable)
		for _, result := range results {
			result.Check = fmt.Sprintf("cluster %d: %s", i, result.Check)
			*r = append(*r, result)
		}
	}
	if readable && !slices.Contains(clients, nil) {
		ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
		defer cancel()
		stores := identity.Shards{Config: c, Deployment: deployment, Clusters: clients}
		if deployment != "" {
			stores.Owns = func(int) bool { return false } // Startup checks this before it accepts a new cluster.
		}
		r.require(stores.Check(ctx), "identity", "the etcd clusters match their recorded positions and the journal", "Use this region's own stores; see docs/scaling.md.")
	}
	for _, client := range clients {
		if client != nil {
			err = errors.Join(err, client.Close())
		}
	}
	return err
}

// shard checks the cluster at c.EtcdEndpoints. It returns its client, or nil if it is unreachable.
func (r *report) shard(ctx context.Context, c *config.Config, readable bool) *clientv3.Client {
	ctx, cancel := context.WithTimeout(ctx, serviceTimeout)
	defer cancel()
	cli, err := services.Etcd(ctx, c)
	if !r.require(err, "etcd connection", strings.Join(c.EtcdEndpoints, ", "), "Check --etcd-clusters, --etcd-user, --etcd-password-file and --etcd-ca, and that a majority of the members run.") {
		return nil
	}
	r.cluster(ctx, "etcd", cli, etcdstore.Prefix, c.EtcdOptions())
	r.require(etcdstore.New(cli, nil).CheckFormat(ctx), "etcd format", "no newer format found", "See docs/upgrading.md.")
	if readable {
		r.journalRows(ctx, c, cli)
	}
	return cli
}

func (r *report) journalRows(ctx context.Context, c *config.Config, cli *clientv3.Client) {
	loss, err := journalguard.FindAt(ctx, c.JournalAddresses(), cli)
	if err == nil && len(loss.Slots) > 0 {
		err = fmt.Errorf("%d slots have lost finished transactions", len(loss.Slots))
	}
	r.require(err, "journal rows", "no loss found", "Follow docs/databases.md#when-the-journal-has-lost-rows.")
}
