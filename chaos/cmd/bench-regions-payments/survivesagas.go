package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
)

// This file reports the row waiting-sagas.

const (
	slowdownTarget = 2
	peakMBTarget   = 512
	// regionSagaLimit is the share of one of two regions in the 262,144 open sagas that the default --arbiter-budget-mib allows.
	regionSagaLimit = 262_144 / 2
)

// reportSagas judges no target of a row that has failed, because its figures are incomplete.
func (c *surviveCmd) reportSagas(targets *bench.Targets, o schedules.Outcome) {
	m, peakMB := o.Measures, float64(o.Measures.Sagas.PeakBytes)/1e6
	fmt.Printf("  %d of %d sagas were accepted in %.0f s\n", m.Sagas.Accepted, c.WaitingSagas, m.Sagas.Submitting.Seconds())
	if o.Err != nil {
		fmt.Printf("  the largest resident memory of a coordinator at the last reading was %.0f MB\n", peakMB)
		return
	}
	fmt.Printf("  after their release, all committed with each step applied once, in %.0f s\n", m.Sagas.Finishing.Seconds())
	what, want := "  sagas that waited in the killed region", min(c.WaitingSagas, regionSagaLimit)
	if m.Sagas.Accepted < c.WaitingSagas {
		what = "  sagas that the region accepted before a persistent 429"
	}
	targets.Report(what, fmt.Sprint(m.Sagas.Accepted), fmt.Sprint(want), m.Sagas.Accepted == want)
	targets.AtMost("  peak resident memory of any coordinator", "%.0f MB", peakMB, peakMBTarget)
	hasFailedBack := m.Move > 0
	targets.Report("  the region has rejoined and failed back", fmt.Sprint(hasFailedBack), "true", hasFailedBack)
	if c.plainKill == nil {
		targets.Report("  failover, relative to the row kill", "unknown", "the row kill passes", false)
		return
	}
	compare := func(what string, with, without time.Duration) {
		want := fmt.Sprintf("at most %d times", slowdownTarget)
		if with == oracle.Forever || without == oracle.Forever {
			targets.Report(what, "never", want, false)
			return
		}
		targets.Report(what, fmt.Sprintf("%.1f s", with.Seconds()), fmt.Sprintf("%s the %.1f s of kill", want, without.Seconds()), with <= slowdownTarget*without)
	}
	compare("  failover, until all slots are served", m.Takeover, c.plainKill.Takeover)
	compare("  failover, until the requests are timely again", slices.Max(m.Resumptions), slices.Max(c.plainKill.Resumptions))
}
