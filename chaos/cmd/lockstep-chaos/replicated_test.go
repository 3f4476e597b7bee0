//go:build servers

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/coordinator/bench/build"
)

// exampleTopology writes the SDK example's topology file with one replacement.
func exampleTopology(t *testing.T, from, to string) string {
	t.Helper()
	text, err := os.ReadFile("../../../participants/replicated/example/topology.yaml")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "topology.yaml")
	if err := os.WriteFile(file, []byte(strings.Replace(string(text), from, to, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestSweepExplainsAnUnusableTopology(t *testing.T) {
	for _, tc := range []struct{ from, to, scenario, want string }{
		{"replicated: {", "# {", "R", "requires participant.replicated"},
		{"table: credits", "table: my credits", "R", "participant.replicated.table"},
		{"{barrier_schema}", "", "R", "requires {barrier_schema}"},
		{"", "", "R03", "stores a branch twice"},
	} {
		var out bytes.Buffer
		code := run(t.Context(), []string{"run", "--topology", exampleTopology(t, tc.from, tc.to), "--scenario", tc.scenario, "--out", t.TempDir()}, &out, &out)
		if code != exitUsage || !strings.Contains(out.String(), tc.want) {
			t.Errorf("exit %d, want a usage error with %q: %s", code, tc.want, &out)
		}
	}
}

func TestReplicatedExampleSurvivesChaos(t *testing.T) {
	if testing.Short() {
		t.Skip("chaos scenarios: make test-full runs this test")
	}
	bin, example := programs(t, ""), filepath.Join(t.TempDir(), "credits")
	if out, err := build.ForTest("-o", example, module+"participants/replicated/example").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	topology := exampleTopology(t, "[credits,", "["+example+",")
	// O3-forced ends with a planned handover back to the failed region.
	for _, scenarios := range []string{"O3-forced", "O5-allow", "O6", "R01,R06,R07,R09,R12"} {
		code, _ := suite(t, "--bin", bin, "--topology", topology, "--scenario", scenarios, "--drift-seeds", "1", "--quiet-control", "0", "--sqlite-alone")
		if code != report.ExitHeld {
			t.Errorf("%s: exit %d", scenarios, code)
		}
	}
}
