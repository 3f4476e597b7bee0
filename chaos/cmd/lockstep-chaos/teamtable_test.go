//go:build servers

package main

import (
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/report"
)

func TestTheSuiteRunsOnATeamsTableWithAnOverdraft(t *testing.T) {
	if code, _ := suite(t, "--bin", programs(t, ""), "--topology", "testdata/stock/topology.yaml", "--scenario", "careless,M1"); code != report.ExitHeld {
		t.Errorf("exit %d", code)
	}
}
