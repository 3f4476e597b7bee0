//go:build servers

package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// etcdCluster is three etcd processes that belong to one test, which may kill them.
type etcdCluster struct {
	t       *testing.T
	urls    []string
	members []*child
}

func startEtcdCluster(t *testing.T) *etcdCluster {
	t.Helper()
	const size = 3
	c, dir, clients, peers := &etcdCluster{t: t}, t.TempDir(), freeAddrs(t, size), freeAddrs(t, size)
	var initial []string
	for i := range size {
		c.urls = append(c.urls, "http://"+clients[i])
		initial = append(initial, fmt.Sprintf("m%d=http://%s", i, peers[i]))
	}
	for i := range size {
		name := fmt.Sprint("m", i)
		c.members = append(c.members, startChild(t, filepath.Join(dir, name+".log"), need(t, "LOCKSTEP_TEST_ETCD_BIN"),
			"--name", name, "--data-dir", filepath.Join(dir, name), "--client-url", c.urls[i],
			"--peer-url", "http://"+peers[i], "--initial-cluster", strings.Join(initial, ",")))
	}
	for i := range size {
		c.waitHealthy(i)
	}
	return c
}

// restart starts a killed member on its old data.
func (c *etcdCluster) restart(i int) {
	c.t.Helper()
	old := c.members[i]
	c.members[i] = startChild(c.t, old.log, old.cmd.Path, old.cmd.Args[1:]...)
	c.waitHealthy(i)
}

func (c *etcdCluster) waitHealthy(i int) {
	c.t.Helper()
	probe := &http.Client{Timeout: 5 * time.Second}
	eventually(c.t, time.Minute, "the etcd member is healthy", func() bool {
		select {
		case <-c.members[i].done:
			c.t.Fatalf("etcd member %d exited:\n%s", i, c.members[i].text())
		default:
		}
		resp, err := probe.Get(c.urls[i] + "/health")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
}
