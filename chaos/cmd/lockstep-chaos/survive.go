package main

import (
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

// survivalMode is the value of --survive.
type survivalMode string

// Validate is called by the flag parser.
func (m survivalMode) Validate() error {
	if m != "" && m != "region" {
		return fmt.Errorf("must be region, not %q", string(m))
	}
	return nil
}

// automaticSteps says what the coordinators have completed in some scenarios, and how many of those runs the oracle has judged.
func automaticSteps(results []scenario.Result) string {
	return totals(results, schedules.Failovers, schedules.Rejoins, schedules.Promotions) +
		"; runs of the oracle: " + totals(results, schedules.Judged, schedules.Inconclusive, schedules.Excepted)
}

func totals(results []scenario.Result, counts ...string) string {
	var parts []string
	for _, name := range counts {
		var n int64
		for _, res := range results {
			n += res.Effective.Counts[name]
		}
		parts = append(parts, fmt.Sprint(n, " ", name))
	}
	return strings.Join(parts, ", ")
}
