//go:build servers

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

var retryAdvice = regexp.MustCompile(`retry|repeat`)

func TestAnEtcdOutageIsExplained(t *testing.T) {
	t.Parallel()
	const cause = "etcd cluster 1 (slots 512-1023) is unavailable"
	r := newShardedRegion(t)
	for _, c := range r.coord {
		c.awaitCluster(0, 1)
		c.awaitCluster(1, 1)
		if out := c.cli("status"); strings.Contains(out, "warning") {
			t.Errorf("a healthy region has a warning:\n%s", out)
		}
	}
	r.etcd[1].members[0].kill()
	eventually(t, time.Minute, "the cluster's coordinator is unready", func() bool {
		resp, err := http.Get("http://" + r.coord[1].addr.Admin + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		if err := resp.Body.Close(); err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode == http.StatusServiceUnavailable
	})

	for i, c := range r.coord {
		c.awaitCluster(1, 0)
		out := c.cli("status") // This requires exit code 0.
		if !strings.Contains(out, "warning: "+cause) || strings.Contains(out, "this coordinator is not ready") != (i == 1) {
			t.Errorf("status at coordinator %d:\n%s", i, out)
		}
		var status struct{ Warnings []string }
		out = c.cli("status", "-o", "json")
		if err := json.Unmarshal([]byte(out), &status); err != nil || !slices.Contains(status.Warnings, cause) {
			t.Errorf("JSON status at coordinator %d (%v):\n%s", i, err, out)
		}
	}

	c, gid := r.coord[0], idInShard("new", 1)
	want := func(what string, got any, advice int) {
		t.Helper()
		if text := fmt.Sprint(got); !strings.Contains(text, cause) || len(retryAdvice.FindAllString(text, -1)) != advice {
			t.Errorf("%s: got %q, want the cause and %d instructions to retry", what, text, advice)
		}
	}
	_, err := r.execute(t.Context(), c.client(), gid)
	want("execute", err, 1)
	resp, err := http.Post("http://"+c.addr.HTTP+"/api/dtmsvr/prepare", "application/json", strings.NewReader(fmt.Sprintf(`{"gid":%q,"trans_type":"tcc"}`, gid)))
	if err != nil {
		t.Fatal(err)
	}
	want("DTM prepare", readAll(t, resp), 1)
	if err := resp.Body.Close(); err != nil {
		t.Fatal(err)
	}
	_, _, err = c.client().List(t.Context(), &apipb.ListRequest{PageSize: 10})
	want("list", err, 0)
	want("tx list", wantRefused(t, cause, program, "tx", "list", "--admin-addr", c.addr.Admin), 0)
	want("journal check", wantRefused(t, cause, program, "journal", "check", "--admin-addr", c.addr.Admin), 0)
}

func TestAMisplacedEtcdClusterIsNamed(t *testing.T) {
	t.Parallel()
	journal, a := newPostgresDatabase(t), startEtcdMember(t)
	alias := &etcdCluster{urls: []string{strings.Replace(a.urls[0], "127.0.0.1", "localhost", 1)}}
	out := wantServeRefused(t, "it was created as number 0 of 2", shardArgs(journal, 0, a, alias)...)
	if !strings.Contains(out, "lists "+alias.urls[0]+" as number 1") || !strings.Contains(out, "listed twice") {
		t.Errorf("the refusal omits the address or the possible duplicate:\n%s", out)
	}
}
