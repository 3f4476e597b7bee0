//go:build infra

package deploytest

import (
	"strings"
	"testing"

	"gopkg.in/yaml.v3"
)

// A pod is unready while its application is down. A Service that lists such pods must be headless, or its callers could not skip a dead one.
func TestCoordinatorsReachTheSidecarsOfUnreadyPods(t *testing.T) {
	registration := shellBlock(t, "docs/sidecar.md", "participant set")
	for document := range strings.SplitSeq(read(t, source(t, "deploy/example/sidecar.yaml")), "\n---\n") {
		var object struct {
			Kind     string
			Metadata struct{ Name string }
			Spec     map[string]any
		}
		must(t, yaml.Unmarshal([]byte(document), &object))
		if object.Kind == "Service" && strings.Contains(registration, "east=https://"+object.Metadata.Name+".") {
			if object.Spec["clusterIP"] != "None" || object.Spec["publishNotReadyAddresses"] != true {
				t.Errorf("the manual registers the Service %s, which has %v", object.Metadata.Name, object.Spec)
			}
			return
		}
	}
	t.Errorf("the manual registers none of the example's Services:\n%s", registration)
}
