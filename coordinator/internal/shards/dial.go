package shards

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
)

// dial connects to cluster i and checks its format.
func dial(ctx context.Context, cfg *config.Config, i int, log *slog.Logger) (*clientv3.Client, error) {
	clusters, _, err := cfg.Shards()
	if err != nil {
		return nil, err
	}
	other := *cfg
	other.EtcdEndpoints = clusters[i]
	client, err := services.Etcd(ctx, &other)
	if err != nil {
		return nil, err
	}
	if err := etcdstore.New(client, log).CheckFormat(ctx); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return client, nil
}

// dialOthers fills in the missing clients. It leaves nil for a cluster that does not answer, and fails on any other error.
func dialOthers(ctx context.Context, cfg *config.Config, clients []*clientv3.Client, log *slog.Logger) error {
	errs := make([]error, len(clients))
	var all sync.WaitGroup
	for i := range clients {
		if clients[i] != nil {
			continue
		}
		all.Go(func() {
			var err error
			if clients[i], err = dial(ctx, cfg, i, log); services.Unavailable(err) {
				log.Warn("an etcd cluster is unreachable; starting without it", "cluster", i, "err", err)
			} else if err != nil {
				errs[i] = fmt.Errorf("etcd-clusters: cluster %d: %w", i, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
