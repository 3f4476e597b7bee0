package evaluation

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "rewrite deploy/example/haproxy.cfg")

// The tutorial's test runs the same template on HAProxy.
func TestTheExampleLoadBalancerIsTheTutorials(t *testing.T) {
	const path = "../../../deploy/example/haproxy.cfg"
	example := balancer{CA: "/etc/lockstep/ca.crt", Connections: 10000,
		Listen:  addresses{Payments: ":36800", HTTP: ":36789", GRPC: ":36790", Admin: "127.0.0.1:36798"},
		Regions: map[string]map[int]addresses{"east": {}, "west": {}}}
	for region, servers := range example.Regions {
		for n := 1; n <= 2; n++ {
			at := func(host string, port int) string { return fmt.Sprintf("%s-%d.%s.example:%d", host, n, region, port) }
			servers[n] = addresses{Payments: at("payments", 36800), HTTP: at("coordinator", 36789), GRPC: at("coordinator", 36790), Admin: at("coordinator", 36788)}
		}
	}
	want, err := example.render()
	if err == nil && *update {
		err = os.WriteFile(path, []byte(want), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(got), want); diff != "" {
		t.Errorf("the example differs from haproxy.tmpl; run this test with -update (-example +template):\n%s", diff)
	}
}

func TestOnlySurviveAddsTheModeToTheFiles(t *testing.T) {
	for _, survives := range []bool{false, true} {
		written := files{}
		if err := written.addConfiguration(Options{Dir: t.TempDir(), Admin: "ann", PortOffset: 100, Survive: survives}); err != nil {
			t.Fatal(err)
		}
		const members = `["127.0.0.1:36880", "127.0.0.1:37880", "127.0.0.1:36884"]`
		for name, text := range map[string]string{
			"east.yaml": "\nsurvive: region\n", "west.yaml": "\nsurvive: region\n",
			"regions.yaml": members, "coordinator-regions.yaml": members, "haproxy.cfg": "bind 127.0.0.1:36895",
		} {
			if strings.Contains(written[name], text) != survives {
				t.Errorf("%s should contain %q: %v\n%s", name, text, survives, written[name])
			}
		}
	}
}
