package etcdstore

import (
	"net/http/httptest"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

func TestAMembersProbeKeepsItsConnectionError(t *testing.T) {
	t.Parallel()
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.EnableHTTP2 = true
	untrusted.StartTLS()
	defer untrusted.Close()
	config, err := Cluster{Endpoints: []string{untrusted.URL}, RequireLeader: true}.clientConfig()
	if err != nil {
		t.Fatal(err)
	}
	client, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { t.Log("closed the client:", client.Close()) }()
	if err := arbiter.New(client, nil).CheckMembers(t.Context())[untrusted.URL]; err == nil || !strings.Contains(err.Error(), "x509") {
		t.Errorf("the probe returned %v", err)
	}
}
