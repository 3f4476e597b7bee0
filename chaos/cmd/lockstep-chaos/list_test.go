package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

func TestListNamesEveryCheckerAndTheProductionScenarios(t *testing.T) {
	var out strings.Builder
	if code := run(t.Context(), []string{"list"}, &out, &out); code != 0 {
		t.Fatalf("exit code %d: %s", code, &out)
	}
	listed := func(label string) []string {
		_, rest, _ := strings.Cut(out.String(), "\n"+label+": ")
		line, _, _ := strings.Cut(rest, "\n")
		return strings.Fields(line)
	}
	for _, s := range append(scenario.All(), scenario.Nightly()...) {
		for _, id := range s.Arms {
			if !slices.Contains(listed("checkers"), id) {
				t.Errorf("%s arms %s, which is not among the checkers", s.ID, id)
			}
		}
	}
	if got := listed("--profile production"); len(got) != len(scenario.OnProduction())+1 || !slices.Contains(got, "O3-forced") || !slices.Contains(got, sweepID) {
		t.Errorf("the production profile is listed as %v", got)
	}
}
