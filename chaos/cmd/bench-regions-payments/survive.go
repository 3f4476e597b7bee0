package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file measures the outages of package schedules under lockstep serve --survive region.

type surviveCmd struct {
	Rows         []string      `help:"Measure only these of ${enum}. waiting-sagas includes kill." enum:"${rows}" placeholder:"ROW"`
	Rate         int           `help:"Requests offered per second, over all routes. It should leave a third of the CPU idle." default:"30"`
	RoundTrip    time.Duration `help:"Round trip between any two of the three sites." default:"80ms"`
	ClientWait   time.Duration `help:"How long the clients ask the service to wait for a decision, in whole seconds. They give up one second later." default:"2s"`
	LongRows     time.Duration `help:"Duration of the flapping link, the overload and the busy machine." default:"10m"`
	WaitingSagas int           `help:"Sagas that wait in the killed region in the row waiting-sagas. The submits stop early at a persistent 429." default:"100000"`
	HangAfter    time.Duration `help:"Fail a row if a single step takes longer than this." default:"5m"`
	Verbose      bool          `help:"Print each step."`

	// plainKill has the figures of the row kill, once it has passed.
	plainKill *schedules.Measures
}

// survivalRow has a row's targets. A duration of 0 means that there is none.
type survivalRow struct {
	name string
	// outage defaults to the name, and seconds is the schedule's.
	outage  string
	seconds int
	// resumption, rejoin, move and lag are the targets of those schedules.Measures.
	resumption, rejoin, move, lag time.Duration
	// isSwapped exchanges the two regions.
	isSwapped bool
	// isLong rows last for --long-rows. In an isPlanned row no request may fail.
	isLong, isPlanned bool
	// hasSagas adds --waiting-sagas, and compares the row with plainKillRow.
	hasSagas bool
}

const (
	regionLossTarget  = 6 * time.Second
	partialLossTarget = 12 * time.Second
	grayTarget        = 30 * time.Second
	survivorTarget    = 20 * time.Second
	rejoinTarget      = 40 * time.Second
	moveTarget        = 15 * time.Second
	moveWaitTarget    = 2 * time.Second
	lagTarget         = 2 * time.Second
	leastIdle         = 1.0 / 3

	plainKillRow    = "kill"
	waitingSagasRow = "waiting-sagas"
)

// survivalRows are named after their outages.
// A timeline lasts somewhat longer than its target, and is extended if service has not resumed by then.
var survivalRows = []survivalRow{
	{name: plainKillRow, resumption: regionLossTarget},
	{name: waitingSagasRow, outage: "kill", hasSagas: true},
	{name: "freeze", resumption: regionLossTarget},
	{name: "isolation", resumption: regionLossTarget},
	{name: "database", resumption: partialLossTarget},
	{name: "hung-database", seconds: 25, resumption: partialLossTarget},
	{name: "link", resumption: partialLossTarget},
	{name: "one-way-link", resumption: partialLossTarget},
	{name: "one-way-link-back", outage: "one-way-link", isSwapped: true, resumption: partialLossTarget},
	{name: "slow-database", seconds: 45, resumption: grayTarget},
	{name: "intermittent-database", seconds: 60, resumption: grayTarget}, // Two cycles show whether the slots return too early.
	{name: "lossy", seconds: 45, resumption: grayTarget},
	{name: "promotion", resumption: survivorTarget},
	{name: "survivor-hung", seconds: 30, resumption: survivorTarget},
	{name: "survivor-rolled-back", seconds: 30, resumption: survivorTarget},
	{name: "survivor-during-rejoin", seconds: 30, resumption: survivorTarget},
	{name: "rejoin", outage: "kill", seconds: 60, resumption: regionLossTarget, rejoin: rejoinTarget, move: moveTarget},
	{name: "drain", seconds: 5, move: moveTarget, isPlanned: true},
	{name: "draining-restart", seconds: 5, move: moveTarget, isPlanned: true},
	{name: "draining-rolling-restart", seconds: 5, move: moveTarget, isPlanned: true},
	{name: "kafka", seconds: 45, lag: lagTarget},
	{name: "hung-kafka", seconds: 45, lag: lagTarget},
	{name: "old-disks", resumption: regionLossTarget},
	{name: "disks", resumption: regionLossTarget},
	{name: "expired", resumption: regionLossTarget},
	{name: "expired-disks", resumption: regionLossTarget},
	{name: "after-rejoin", resumption: regionLossTarget},
	{name: "failback-source", resumption: regionLossTarget},
	{name: "failback-target", resumption: regionLossTarget},
	{name: "outdated"},
	{name: "rolling-restart"},
	{name: "no-majority"},
	{name: "flapping", isLong: true},
	{name: "overload", isLong: true},
	{name: "busy", isLong: true},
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
	if min(c.Rate, c.WaitingSagas) < 1 || c.RoundTrip < 0 || min(c.LongRows, c.ClientWait) < time.Second || c.HangAfter <= 0 {
		return errors.New("--rate, --waiting-sagas and --hang-after must be positive, --round-trip must not be negative, and --long-rows and --client-wait must be at least 1s")
	}
	if err := (&proc.Production{Devctl: shared.Devctl, KafkaLibs: proc.KafkaLibs()}).Check(); err != nil {
		return err
	}
	fmt.Printf("%s with a member at each of three sites; %s\n", proc.LinkedTopology, strings.Join(proc.SurviveFlags, " "))
	fmt.Printf("round trip %v; %d requests offered a second (times %d in the overload), at most %d in flight; clients wait %v; long rows last %v\n",
		c.RoundTrip, c.Rate, schedules.OverloadFactor, schedules.InFlightSeconds*c.Rate, c.ClientWait, c.LongRows)
	for _, row := range survivalRows {
		if ctx.Err() != nil || !c.isSelected(row) {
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

func (c *surviveCmd) isSelected(row survivalRow) bool {
	isBaseline := row.name == plainKillRow && slices.Contains(c.Rows, waitingSagasRow)
	return len(c.Rows) == 0 || slices.Contains(c.Rows, row.name) || isBaseline
}

func (c *surviveCmd) schedule(row survivalRow) schedules.Schedule {
	region, peer := "east", "west"
	outage := cmp.Or(row.outage, row.name)
	if row.isSwapped {
		region, peer = peer, region
	}
	s := schedules.OneOutage(1, outage, region, peer)
	s.Rate, s.RoundTripMillis = c.Rate, int(c.RoundTrip.Milliseconds())
	s.ClientWaitSeconds = int(c.ClientWait.Seconds())
	s.Scenarios[0].Seconds = row.seconds
	if row.hasSagas {
		s.WaitingSagas = c.WaitingSagas
	}
	if row.isLong {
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
		if row.name == plainKillRow && o.Err == nil {
			c.plainKill = &o.Measures
		}
		if row.hasSagas {
			c.reportSagas(&shared.targets, o)
		}
	})
	if err = errors.Join(failure, err); err != nil || shared.Keep {
		fmt.Println("  the logs and the schedule are in", dir)
		return err
	}
	return os.RemoveAll(dir)
}
