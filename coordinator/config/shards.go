package config

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Shards returns the endpoints of each cluster in --etcd-clusters, and the number of the cluster in --etcd-endpoints.
// It returns no clusters if the region has only one.
func (c *Config) Shards() (clusters [][]string, own int, err error) {
	if len(c.EtcdClusters) == 0 {
		return nil, 0, nil
	}
	seen := map[string]bool{}
	for _, item := range c.EtcdClusters {
		number, endpoint, _ := strings.Cut(item, "=")
		i, err := strconv.Atoi(number)
		if err != nil || i < 0 || i >= slot.MaxShards || endpoint == "" {
			return nil, 0, fmt.Errorf("%q is not NUMBER=HOST:PORT with a number from 0 to %d", item, slot.MaxShards-1)
		}
		if seen[endpoint] {
			return nil, 0, fmt.Errorf("%s is listed twice", endpoint)
		}
		seen[endpoint] = true
		for len(clusters) <= i {
			clusters = append(clusters, nil)
		}
		clusters[i] = append(clusters[i], endpoint)
	}
	if i := slices.IndexFunc(clusters, func(endpoints []string) bool { return endpoints == nil }); i >= 0 {
		return nil, 0, fmt.Errorf("cluster %d has no endpoint; number the clusters from 0 without gaps", i)
	}
	if len(clusters) < 2 {
		return nil, 0, errors.New("list at least two clusters; for one cluster, use only --etcd-endpoints")
	}
	own = slices.IndexFunc(clusters, func(endpoints []string) bool {
		return slices.Equal(slices.Sorted(slices.Values(endpoints)), slices.Sorted(slices.Values(c.EtcdEndpoints)))
	})
	if own < 0 {
		return nil, 0, errors.New("--etcd-endpoints must be exactly the endpoints of one listed cluster, whose slots this coordinator serves")
	}
	return clusters, own, nil
}
