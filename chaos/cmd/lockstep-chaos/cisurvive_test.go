package main

import (
	"io"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

func TestEveryCIScenarioRunsInTheSurvivalMode(t *testing.T) {
	for _, tc := range []struct {
		cmd           ciCmd
		want, warning string
	}{
		{ciCmd{}, "P1 P5 M1 M23 N14 careless N8 O3 O3-forced", ""},
		{ciCmd{Survive: "region"}, "P1* P5* M1* M23* N14* careless-survive* N8* O3* O3-unattended* slow-region*", ""},
		{ciCmd{Survive: "region", Scenario: []string{"N8", "O3-forced", "S2"}, Without: []string{"O3-forced"}}, "N8* S2", "run without --survive region: S2"},
	} {
		var out strings.Builder
		run := tc.cmd.asRun()
		list, err := run.list(&out, run.Scenario)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, s := range list {
			got = append(got, s.ID+map[bool]string{true: "*"}[s.Survive && s.Three])
		}
		if strings.Join(got, " ") != tc.want || !strings.Contains(out.String(), tc.warning) || (tc.warning == "") != (out.Len() == 0) {
			t.Errorf("%+v runs %v and prints %q, want %s", tc.cmd, got, &out, tc.want)
		}
	}
}

func TestTheCommandThatRepeatsAScenarioKeepsTheSurvivalMode(t *testing.T) {
	again := (&ciCmd{Survive: "region", Topology: "missing.yaml"}).asRun().again(&scenario.Result{ID: "N8", Seed: 7})
	var out strings.Builder
	run(t.Context(), strings.Fields(again)[1:], io.Discard, &out)
	if !strings.Contains(again, " --survive region") || !strings.Contains(out.String(), "open missing.yaml") {
		t.Errorf("%s: %s", again, &out)
	}
}
