package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
	"github.com/lockstep-tx/lockstep/chaos/volume"
)

type exploreCmd struct {
	paymentFlags
	Survive   survivalMode  `help:"With region: draw outages, gray and overlapping faults and operators' commands, on two and three regions in turn. Requests must be served while the faults last." placeholder:"region"`
	Standing  bool          `help:"With --survive region: give every schedule a failing outside service, rejected rows and a dead participant, and so draw no drain or failback. By default, most schedules have those that fit."`
	For       time.Duration `help:"Start no further schedule after this time. Each schedule uses the next seed." default:"30m"`
	ShrinkFor time.Duration `help:"Time limit for shrinking a failed schedule; a run in progress finishes. With 0, the schedule is only saved." default:"15m"`
}

// Run plays random schedules until one fails or the time is over.
func (c *exploreCmd) Run(ctx context.Context, out io.Writer) error {
	if c.For <= 0 || c.ShrinkFor < 0 {
		return usageError{errors.New("--for must be positive, and --shrink-for must not be negative")}
	}
	if c.Standing && c.Survive == "" {
		return usageError{errors.New("--standing requires --survive region")}
	}
	r, err := c.runner(out)
	if err != nil {
		return err
	}
	draw := c.drawer(r)
	began := time.Now()
	for seed := r.Seed; ; seed++ {
		s, name := draw(seed), fmt.Sprint("seed-", seed)
		results := r.play(ctx, s, name)
		r.run.Scenarios = append(r.run.Scenarios, results...)
		r.log.Printf("explored seeds %d to %d in %.1f minutes", r.Seed, seed, time.Since(began).Minutes())
		if c.Survive != "" {
			r.log.Printf("in total: %s", automaticSteps(r.run.Scenarios))
		}
		if r.run.Exit() == report.ExitViolation {
			return r.shrink(ctx, s, results, filepath.Join(name, "shrink"), c.ShrinkFor, 1)
		}
		if r.run.Exit() == report.ExitHarness || time.Since(began) >= c.For {
			return r.finish()
		}
	}
}

func (c *exploreCmd) drawer(r *scheduleRunner) func(seed uint64) schedules.Schedule {
	noVolumes := volume.Probe()
	if noVolumes != nil {
		r.log.Printf("full disks need root, loop devices and ext4, so databases are killed instead: %v", noVolumes)
	}
	_, noClocks := proc.Faketime()
	if noClocks != nil {
		r.log.Printf("no schedule has a wrong clock: %v", noClocks)
	}
	return func(seed uint64) schedules.Schedule {
		if c.Standing {
			return schedules.DrawStanding(seed).WithRoutineWork(noVolumes == nil, noClocks == nil)
		}
		if c.Survive != "" {
			return schedules.DrawSurvival(seed).WithRoutineWork(noVolumes == nil, noClocks == nil)
		}
		return schedules.Draw(seed, noVolumes == nil).WithRoutineWork(noVolumes == nil, noClocks == nil)
	}
}

// firstFailure returns the index of the first failed scenario and the title of its failed check, or "".
func firstFailure(results []scenario.Result) (int, string) {
	for i, res := range results {
		for _, c := range res.Checks {
			if c.Count > 0 {
				return i, c.Title
			}
		}
	}
	return 0, ""
}

// shrink saves the smallest schedule that it finds to fail the same check, and finishes the run.
func (r *scheduleRunner) shrink(ctx context.Context, s schedules.Schedule, results []scenario.Result, name string, budget time.Duration, tries int) error {
	last, want := firstFailure(results)
	s.Scenarios = s.Scenarios[:last+1]
	runs, end := 0, time.Now().Add(budget)
	s = schedules.Shrink(s, func(smaller schedules.Schedule) bool {
		for try := 0; try < tries && ctx.Err() == nil && time.Now().Before(end); try++ {
			runs++
			if _, got := firstFailure(r.play(ctx, smaller, filepath.Join(name, fmt.Sprint("smaller-", runs)))); got == want {
				return true
			}
		}
		return false
	})
	dir := filepath.Join(r.Out, name)
	if err := s.Save(dir); err != nil {
		return err
	}
	r.log.Printf("the smallest failing schedule after %d runs: %q\nnext: lockstep-chaos replay %s", runs, s.Scenarios, dir)
	return r.finish()
}

// loadPayments reads a payment schedule. Without --out, the output goes to the directory name beside it.
func (f realFlags) loadPayments(out io.Writer, path, name string) (*scheduleRunner, schedules.Schedule, error) {
	s, err := schedules.LoadSchedule(path)
	if err != nil {
		return nil, s, usageError{err}
	}
	dir := cmp.Or(f.Out, filepath.Join(filepath.Dir(schedules.ScheduleFile(path)), name))
	r, err := paymentFlags{Out: dir, Seed: s.Seed, Bin: f.Bin, Devctl: f.Devctl, Env: f.Env, Verbose: true, scheduleFlags: f.scheduleFlags}.runner(out)
	return r, s, err
}

func (c *replayCmd) payments(ctx context.Context, out io.Writer) error {
	r, s, err := c.loadPayments(out, c.Dir, "replay")
	if err != nil {
		return err
	}
	for n := 1; n <= c.Times && ctx.Err() == nil; n++ {
		r.run.Scenarios = append(r.run.Scenarios, r.play(ctx, s, fmt.Sprint("run-", n))...)
	}
	return r.finish()
}

func (c *shrinkCmd) payments(ctx context.Context, out io.Writer) error {
	r, s, err := c.loadPayments(out, c.Dir, "shrink")
	if err != nil {
		return err
	}
	end := time.Now().Add(c.Budget)
	for n := 1; n <= c.Tries && ctx.Err() == nil; n++ {
		if r.run.Scenarios = r.play(ctx, s, fmt.Sprint("run-", n)); r.run.Exit() == report.ExitViolation {
			return r.shrink(ctx, s, r.run.Scenarios, "", time.Until(end), c.Tries)
		}
	}
	r.log.Print("no run failed, so there is nothing to shrink")
	return r.finish()
}
