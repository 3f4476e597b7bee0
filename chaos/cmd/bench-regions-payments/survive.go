package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file measures the outages of package schedules under lockstep serve --survive region.

type surviveCmd struct {
	Rows      []string      `help:"Measure only these of ${enum}." enum:"${rows}" placeholder:"ROW"`
	Rate      int           `help:"Payments offered per second." default:"30"`
	RoundTrip time.Duration `help:"Round trip between any two of the three sites." default:"80ms"`
	LongRows  time.Duration `help:"Duration of the flapping link and of the overload." default:"10m"`
	HangAfter time.Duration `help:"Fail a row if a single step takes longer than this." default:"5m"`
	Verbose   bool          `help:"Print each step."`
}

type survivalRow struct {
	name string
	// within is the target for every route, or 0 if there is none.
	within time.Duration
}

const (
	regionLossTarget  = 15 * time.Second
	partialLossTarget = 45 * time.Second
	rejoinWaitTarget  = 3 * time.Second
)

// survivalRows are named after their outages. The suffix -back swaps the regions.
var survivalRows = []survivalRow{
	{"kill", regionLossTarget}, {"freeze", regionLossTarget}, {"isolation", regionLossTarget},
	{"database", partialLossTarget}, {"link", partialLossTarget}, {"one-way-link", partialLossTarget}, {"one-way-link-back", partialLossTarget},
	{"old-disks", regionLossTarget}, {"disks", regionLossTarget}, {"expired", regionLossTarget}, {"expired-disks", regionLossTarget},
	{"after-rejoin", regionLossTarget}, {"failback-source", regionLossTarget}, {"failback-target", regionLossTarget},
	{"outdated", 0}, {"flapping", 0}, {"rolling-restart", 0}, {"overload", 0}, {"no-majority", 0},
}

func survivalRowNames() string {
	var names []string
	for _, row := range survivalRows {
		names = append(names, row.name)
	}
	return strings.Join(names, ",")
}

// Run gives each row a new deployment, and continues after a row that fails.
func (c *surviveCmd) Run(ctx context.Context, shared *common) (failures error) {
	if c.Rate < 1 || c.RoundTrip < 0 || c.LongRows < time.Second || c.HangAfter <= 0 {
		return errors.New("--rate and --hang-after must be positive, --round-trip must not be negative, and --long-rows must be at least 1s")
	}
	if err := (&proc.Production{Devctl: shared.Devctl, KafkaLibs: proc.KafkaLibs()}).Check(); err != nil {
		return err
	}
	fmt.Printf("%s with a member at each of three sites; %s\n", proc.LinkedTopology, strings.Join(proc.SurviveFlags, " "))
	fmt.Printf("round trip %v; %d payments offered a second, at most %d in flight (both times %d in the overload); long rows last %v\n",
		c.RoundTrip, c.Rate, schedules.MostInFlight, schedules.OverloadFactor, c.LongRows)
	for _, row := range survivalRows {
		if ctx.Err() != nil || len(c.Rows) > 0 && !slices.Contains(c.Rows, row.name) {
			continue
		}
		fmt.Printf("\n%s\n", row.name)
		if err := c.measure(ctx, shared, row); err != nil {
			fmt.Println("  FAILED:", err)
			failures = errors.Join(failures, fmt.Errorf("row %s has failed", row.name))
		}
	}
	return errors.Join(failures, ctx.Err())
}

func (c *surviveCmd) schedule(row survivalRow) schedules.Schedule {
	region, peer := "east", "west"
	outage, isSwapped := strings.CutSuffix(row.name, "-back")
	if isSwapped {
		region, peer = peer, region
	}
	s := schedules.OneOutage(1, outage, region, peer)
	s.Rate, s.RoundTripMillis = c.Rate, int(c.RoundTrip.Milliseconds())
	if outage == "flapping" || outage == "overload" {
		s.Scenarios[0].Seconds = int(c.LongRows.Seconds())
	}
	return s
}

func (c *surviveCmd) measure(ctx context.Context, shared *common, row survivalRow) error {
	dir, err := os.MkdirTemp(shared.Dir, "bench-failover-"+row.name+"-")
	if err != nil {
		return err
	}
	setup := schedules.Setup{Out: dir, Bin: shared.Bin, Devctl: shared.Devctl, KafkaLibs: proc.KafkaLibs(), HangAfter: c.HangAfter,
		Say: func(format string, args ...any) {
			if c.Verbose {
				fmt.Printf(format+"\n", args...)
			}
		}}
	var failure error
	err = schedules.Play(ctx, c.schedule(row), setup, func(o schedules.Outcome) {
		failure = o.Err
		row.report(&shared.targets, o)
	})
	if err = errors.Join(failure, err); err != nil || shared.Keep {
		fmt.Println("  the logs and the schedule are in", dir)
		return err
	}
	return os.RemoveAll(dir)
}

// report judges no target of a row that has failed, because its figures are incomplete.
func (row survivalRow) report(targets *bench.Targets, o schedules.Outcome) {
	figure := func(what, format string, got, most float64, hasTarget bool) {
		if !hasTarget || o.Err != nil {
			fmt.Printf("  %-60s %s\n", what, fmt.Sprintf(format, got))
			return
		}
		want := "at most " + fmt.Sprintf(format, most)
		if got <= most {
			want += "  met"
		}
		targets.Report("  "+what, fmt.Sprintf(format, got), want, got <= most)
	}
	duration := func(what string, got, most time.Duration) {
		if got > 0 {
			figure(what, "%.1f s", got.Seconds(), most.Seconds(), most > 0)
		}
	}
	m := o.Measures
	if ran := m.Load.Ran.Seconds(); ran > 0 {
		fmt.Printf("  %.1f payments a second achieved of %.1f offered, over %.0f s that include the fault\n", float64(m.Load.Paid)/ran, float64(m.Load.Offered)/ran, ran)
	}
	duration("until every account has paid", m.EveryAccount, row.within)
	duration("until every account has used every route", m.EveryRoute, row.within)
	duration("those requests without a fault", m.Probe, 0)
	duration("from the return until the deployment is protected", m.Rejoin, 0)
	duration("longest wait of a payment during rejoin and failback", m.Load.LongestWait, rejoinWaitTarget)
	if o.Err == nil {
		most, isLimited := o.Fault.MostFailovers()
		figure("failovers", "%.0f", float64(o.Counts[schedules.Failovers]), float64(most), isLimited)
		figure("lost acknowledged requests (all balances match the answers)", "%.0f", 0, 0, true)
	}
}
