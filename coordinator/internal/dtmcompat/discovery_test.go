//go:build servers

package dtmcompat

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestGoZeroAndKratosServicesOnEtcd(t *testing.T) {
	t.Parallel()
	members := strings.ReplaceAll(os.Getenv("LOCKSTEP_TEST_ETCD_ENDPOINTS"), "http://", "")
	if members == "" {
		t.Fatal("LOCKSTEP_TEST_ETCD_ENDPOINTS is not set; run make test-servers")
	}
	service, name := filepath.Join(t.TempDir(), "service"), "dtm-"+rand.Text()
	if out, err := exec.Command("go", "-C", "gozero", "build", "-tags", "no_k8s", "-ldflags", "-s -w", "-o", service, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	registry, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(members, ",")})
	must(t, err)
	t.Cleanup(func() { must(t, registry.Close()) })
	var lease int64
	listed := func() bool {
		found, err := registry.Get(t.Context(), name+"/", clientv3.WithPrefix())
		must(t, err)
		for _, kv := range found.Kvs {
			lease = kv.Lease
		}
		return found.Count > 0
	}

	c := startLockstep(t, fmt.Sprintf("MicroService: {Driver: dtm-driver-gozero, Target: 'etcd://%s/%s'}\n", members, name))
	eventually(t, "the coordinator is registered", listed)
	_, err = registry.Revoke(t.Context(), clientv3.LeaseID(lease))
	must(t, err)
	eventually(t, "it registers again after its lease is lost", listed)
	for framework, targets := range map[string]int{"go-zero": 4, "kratos": 1} {
		out, err := exec.Command(service, "-framework", framework, "-listen", local(freePort(t)), "-etcd", members, "-name", "pay.rpc"+rand.Text(), "-coordinator", name).CombinedOutput()
		if err != nil || strings.Count(string(out), "paid through") != targets {
			t.Errorf("%s: %v\n%s", framework, err, out)
		}
	}
	if must(t, c.Stop()); listed() {
		t.Error("the coordinator is still registered after it stopped")
	}
}
