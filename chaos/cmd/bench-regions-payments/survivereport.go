package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
)

// report judges no target of a row that has failed, because its figures are incomplete.
func (row survivalRow) report(targets *bench.Targets, o schedules.Outcome) {
	figure := func(what, format string, got, most float64, hasTarget bool) {
		text := fmt.Sprintf(format, got)
		if math.IsInf(got, 1) {
			text = "never"
		}
		if !hasTarget || o.Err != nil {
			fmt.Printf("  %-60s %s\n", what, text)
			return
		}
		want := "at most " + fmt.Sprintf(format, most)
		if got <= most {
			want += "  met"
		}
		targets.Report("  "+what, text, want, got <= most)
	}
	duration := func(what string, got, most time.Duration) {
		seconds := got.Seconds()
		if got == oracle.Forever {
			seconds = math.Inf(1)
		}
		figure(what, "%.1f s", seconds, most.Seconds(), most > 0)
	}
	m := o.Measures
	printLoad(m)
	for _, took := range m.Resumptions {
		duration("until 95% of each route's requests are timely again", took, row.resumption)
	}
	if m.Takeover > 0 {
		duration("until the current regions serve all slots", m.Takeover, 0)
	}
	if m.Rejoin > 0 {
		duration("from the return until the deployment is protected", m.Rejoin, row.rejoin)
	}
	if m.Move > 0 || row.move > 0 {
		duration("moving all of a region's slots", m.Move, row.move)
		duration("longest wait of a request in a move", m.Load.LongestWait, min(row.move, moveWaitTarget))
	}
	if m.Lag > 0 {
		duration("greatest replica lag while Kafka is down", m.Lag, row.lag)
	}
	if row.isPlanned {
		figure("requests that had to be repeated", "%.0f", float64(m.Load.Failed), 0, true)
		figure("of these, requests that were answered with an error", "%.0f", float64(m.Load.Refused), 0, true)
	}
	if o.Err == nil {
		most, isLimited := o.Fault.MostFailovers()
		figure("failovers", "%.0f", float64(o.Counts[schedules.Failovers]), float64(most), isLimited)
		figure("lost acknowledged requests (all balances match the answers)", "%.0f", 0, 0, true)
	}
}

func printLoad(m schedules.Measures) {
	if ran := m.Load.Ran.Seconds(); ran > 0 {
		fmt.Printf("  %.1f requests a second answered of %.1f offered, over %.0f s that include the fault\n", float64(m.Load.Answered)/ran, float64(m.Load.Offered)/ran, ran)
	}
	if len(m.Limits) == 0 {
		return
	}
	limits := slices.Sorted(maps.Values(m.Limits))
	fmt.Printf("  without a fault, %.0f%% of the CPU was idle; timely is within %.1f to %.1f s, by route\n", 100*m.Idle, limits[0].Seconds(), limits[len(limits)-1].Seconds())
	if m.Idle < leastIdle {
		fmt.Println("  warning: the targets assume that a third of the CPU is idle; lower --rate")
	}
}
