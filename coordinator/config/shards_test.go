package config_test

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/config"
)

func TestShards(t *testing.T) {
	c := config.Config{EtcdEndpoints: []string{"c:1", "b:1"}, EtcdClusters: []string{"1=b:1", "0=a:1", "1=c:1"}}
	if clusters, own, err := c.Shards(); err != nil || own != 1 || len(clusters) != 2 || clusters[0][0] != "a:1" {
		t.Fatalf("got %v, cluster %d, %v", clusters, own, err)
	}
	for list, want := range map[string]string{
		"a:1,b:1":           "is not NUMBER=HOST:PORT",
		"0=a:1,-1=b:1":      "is not NUMBER=HOST:PORT",
		"0=a:1,1=a:1":       "listed twice",
		"0=a:1,2=b:1":       "cluster 1 has no endpoint",
		"0=b:1,0=c:1":       "at least two",
		"0=a:1,1=b:1,2=c:1": "exactly the endpoints of one listed cluster",
	} {
		c.EtcdClusters = strings.Split(list, ",")
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", list, err, want)
		}
	}
}
