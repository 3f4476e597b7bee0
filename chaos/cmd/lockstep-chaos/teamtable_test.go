//go:build servers

package main

import (
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/report"
)

func TestACarelessClientRunsOnATeamsTable(t *testing.T) {
	if code, _ := suite(t, "--bin", programs(t, ""), "--topology", "testdata/stock/topology.yaml", "--scenario", "careless"); code != report.ExitHeld {
		t.Errorf("exit %d", code)
	}
}
