package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/schedules"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
)

type paymentCommands struct {
	Payments paymentsCmd `cmd:"" group:"Test Lockstep itself:" help:"Take the payment service through a handover, drift, a partition, kills and a region loss with and without an operator, on Apache Kafka and PostgreSQL. Exit codes are those of run."`
	Explore  exploreCmd  `cmd:"" group:"Test Lockstep itself:" help:"Inject random overlapping faults into the payment service on three regions. Saves and shrinks the first schedule that fails."`
}

// scheduleFlags are shared with replay and shrink.
type scheduleFlags struct {
	KafkaLibs string        `help:"Payment scenarios: the directory of Apache Kafka's jars. Defaults to the one that devctl installs." type:"path" placeholder:"DIR"`
	HangAfter time.Duration `help:"Payment scenarios: fail if a single step takes longer than this." default:"5m"`
}

type paymentFlags struct {
	Out     string   `help:"Directory for reports, schedules and process logs." default:"chaos-out" type:"path"`
	Seed    uint64   `help:"Random seed. Defaults to one derived from the clock."`
	Bin     string   `help:"Directory of lockstep and lockstep-participants. Defaults to this program's directory." type:"path"`
	Devctl  string   `help:"Path of devctl, which starts PostgreSQL. Defaults to the one in --bin." env:"LOCKSTEP_TEST_DEVCTL" placeholder:"FILE"`
	Env     []string `help:"Extra environment variables for the tested programs." placeholder:"NAME=VALUE" hidden:""`
	Verbose bool     `help:"Print each step."`
	scheduleFlags
}

// scheduleRunner plays schedules and collects their results in one report.
type scheduleRunner struct {
	paymentFlags
	log *log.Logger
	run report.Run
}

func (f paymentFlags) runner(out io.Writer) (*scheduleRunner, error) {
	if err := defaultBin(&f.Bin); err != nil {
		return nil, err
	}
	f.Devctl = cmp.Or(f.Devctl, filepath.Join(f.Bin, "devctl"))
	f.KafkaLibs = cmp.Or(f.KafkaLibs, proc.KafkaLibs())
	f.Seed = cmp.Or(f.Seed, uint64(1+time.Now().UnixNano()%1_000_000))
	if f.HangAfter <= 0 {
		return nil, usageError{errors.New("--hang-after must be positive")}
	}
	if err := (&proc.Production{Devctl: f.Devctl, KafkaLibs: f.KafkaLibs}).Check(); err != nil {
		return nil, usageError{err}
	}
	r := &scheduleRunner{paymentFlags: f, log: log.New(out, "", 0), run: report.Run{Seed: f.Seed, Bed: proc.LinkedTopology, Strict: true}}
	r.log.Printf("seed %d; %s", f.Seed, r.run.Bed)
	return r, os.MkdirAll(f.Out, 0o755)
}

// play runs a schedule in the directory name under --out.
func (r *scheduleRunner) play(ctx context.Context, s schedules.Schedule, name string) (results []scenario.Result) {
	setup := schedules.Setup{Out: filepath.Join(r.Out, name), Bin: r.Bin, Devctl: r.Devctl, KafkaLibs: r.KafkaLibs, Env: r.Env, HangAfter: r.HangAfter, Say: func(string, ...any) {}}
	if r.Verbose {
		setup.Say = r.log.Printf
	}
	add := func(res scenario.Result) {
		res.ID = name + "/" + res.ID
		res.Seed = s.Seed
		res.Again = "lockstep-chaos replay " + setup.Out
		res.Settle()
		r.print(&res)
		results = append(results, res)
	}
	err := schedules.Play(ctx, s, setup, func(o schedules.Outcome) {
		res := scenario.Result{ID: o.Fault.Kind, Title: o.Fault.String()}
		res.Record(o)
		add(res)
	})
	for _, f := range s.Scenarios[len(results):] {
		add(scenario.Result{ID: f.Kind, Title: f.String(), Reasons: []string{"inconclusive: the run ended before this scenario's result"}})
	}
	if err != nil {
		add(scenario.Result{ID: "deployment", Title: "the test deployment", Harness: err.Error()})
	}
	if s.Survives() {
		r.log.Printf("%s on %d regions: %s", name, s.Regions, automaticSteps(results))
	}
	return results
}

// print differs from report.One in showing the evidence of every check.
func (r *scheduleRunner) print(res *scenario.Result) {
	r.log.Printf("%-12s %s: %s; %.0f s", strings.ToUpper(string(res.Verdict)), res.ID, res.Title, res.Seconds)
	lines := []string{res.Effective.What, res.Recovered.What, report.Clients(res), res.Harness}
	for _, c := range res.Checks {
		lines = append(lines, fmt.Sprintf("%s %s: %s; %s", c.ID, c.Verdict(), c.Title, c.Arming))
		lines = append(lines, c.Violations...)
	}
	for _, line := range append(lines, res.Unproven()...) {
		if line != "" {
			r.log.Print("  ", line)
		}
	}
	if res.Verdict == check.Failed {
		r.log.Print("next: ", res.Again)
	}
}

// finish writes the reports and returns the exit code.
func (r *scheduleRunner) finish() error {
	if err := errors.Join(r.run.Write(r.Out), summarize(&r.run, os.Getenv("GITHUB_STEP_SUMMARY"))); err != nil {
		return err
	}
	return conclude(r.log.Writer(), &r.run)
}

type paymentsCmd struct {
	paymentFlags
	Scenario    []string `help:"Run only these of handover, drift, partition, kill, region-loss and survive." enum:"handover,drift,partition,kill,region-loss,survive" placeholder:"NAME"`
	EveryColumn bool     `help:"In the drift scenario, alter every column and delete a row of every table. The default is one random change per table."`
}

// Run plays the fixed scenarios. survive has its own deployment, because it needs other flags.
func (c *paymentsCmd) Run(ctx context.Context, out io.Writer) error {
	r, err := c.runner(out)
	if err != nil {
		return err
	}
	play := func(name string, s schedules.Schedule) {
		s.Scenarios = slices.DeleteFunc(s.Scenarios, func(f schedules.Fault) bool { return len(c.Scenario) > 0 && !slices.Contains(c.Scenario, f.Kind) })
		if len(s.Scenarios) > 0 {
			r.run.Scenarios = append(r.run.Scenarios, r.play(ctx, s, name)...)
		}
	}
	play("payments", schedules.PullRequest(r.Seed, c.EveryColumn))
	play("unattended", schedules.Survival(r.Seed))
	return r.finish()
}
