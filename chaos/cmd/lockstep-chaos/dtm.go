package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/dtm"
	"github.com/lockstep-tx/lockstep/chaos/report"
	"github.com/lockstep-tx/lockstep/chaos/scenario"
	"github.com/lockstep-tx/lockstep/coordinator/bench/peer"
)

type dtmCmd struct {
	Out       string        `help:"Directory for reports, histories and process logs." default:"chaos-dtm" type:"path"`
	Seed      uint64        `help:"Random seed of the load. Defaults to one derived from the clock."`
	Budget    time.Duration `help:"Time limit. Scenarios that would exceed it are not started, which makes the run inconclusive." default:"60m"`
	Scenario  []string      `help:"Run only these scenarios. See docs/reference/dtm-under-test.md." placeholder:"ID"`
	Store     []string      `help:"DTM stores to test: boltdb, postgres, mysql, redis, redis-aof. Defaults to all." placeholder:"STORE"`
	Bin       string        `help:"Directory of dtmpeer and dtm-wallet. Defaults to this program's directory." type:"path"`
	Postgres  string        `help:"PostgreSQL server." env:"LOCKSTEP_TEST_POSTGRES_URL" placeholder:"postgres://…"`
	MySQL     string        `help:"MySQL or MariaDB server." name:"mysql" env:"LOCKSTEP_TEST_MYSQL_URL" placeholder:"mysql://…"`
	Lanes     int           `help:"Number of concurrent clients." default:"24"`
	Quiet     time.Duration `help:"How long to wait for open transactions to finish after the load. Scaled to this machine's speed." default:"40s"`
	Shared    bool          `help:"The machine runs other work too: report throughput, but require only that it is above zero before and after the fault."`
	NoFault   bool          `help:"Inject no fault. This tests the suite: every scenario must be inconclusive."`
	NoBarrier bool          `help:"Run the participants without DTM's barrier. This tests the suite, which must fail."`
	Verdicts  bool          `help:"Fail on any violation, including known defects."`
}

// Run runs the scenarios of DTM, and compares what they find with what is written down.
func (c *dtmCmd) Run(ctx context.Context, out io.Writer) error {
	cases, err := dtm.Find(c.Scenario)
	if err != nil {
		return usageError{err}
	}
	for _, s := range c.Store {
		if !slices.Contains(dtm.Stores(), dtm.Store(s)) {
			return usageError{fmt.Errorf("--store: there is no store %q: %v", s, dtm.Stores())}
		}
	}
	slow, err := prepareRun(&c.Bin, &c.Seed, c.Out)
	if err != nil {
		return err
	}
	run := &report.Run{Program: "dtm", Seed: c.Seed, Slow: slow, Bed: "DTM " + peer.Version + ": its server, and participants with its SDK's barrier on PostgreSQL and on MariaDB; nothing of Lockstep's coordinator or participants"}
	fmt.Fprintf(out, "%s; seed %d, this machine is %.1f times slower than the reference\n", run.Bed, c.Seed, slow)
	end := time.Now().Add(c.Budget)
	var differ []string
	for _, k := range cases {
		for _, store := range dtm.Stores() {
			if !k.Runs(store) || len(c.Store) > 0 && !slices.Contains(c.Store, string(store)) {
				continue
			}
			if ctx.Err() != nil || len(run.Scenarios) > 0 && time.Until(end) < scenarioEstimate {
				run.Unrun = append(run.Unrun, k.Name(store))
				continue
			}
			res := k.Run(ctx, dtm.Config{Bin: c.Bin, Store: store, Postgres: c.Postgres, MySQL: c.MySQL, Bare: c.NoBarrier},
				scenario.Options{Dir: filepath.Join(c.Out, k.Name(store)), Seed: c.Seed, Lanes: c.Lanes, Slow: slow, Quiet: c.Quiet, Shared: c.Shared, Say: func(f string, args ...any) { fmt.Fprintf(out, f+"\n", args...) }}, c.NoFault)
			report.One(out, &res)
			run.Scenarios = append(run.Scenarios, res)
			if len(k.Finds[store]) > 0 {
				fmt.Fprintf(out, "  known of DTM on %s: %s find something, because %s\n", store, strings.Join(k.Finds[store], ", "), k.Why)
			}
			if why := k.Differs(store, &res); why != "" {
				differ = append(differ, k.Name(store)+": "+why)
			}
		}
	}
	if err := run.Write(c.Out); err != nil {
		return err
	}
	fmt.Fprintln(out, run.Summary())
	return c.exit(out, run, differ)
}

// exit says where the run and docs/reference/dtm-under-test.md differ; the code is of that, or of the verdicts.
func (c *dtmCmd) exit(out io.Writer, run *report.Run, differ []string) error {
	code := run.Exit()
	if !c.Verdicts && !c.NoFault && !c.NoBarrier {
		code = report.ExitHeld
		skipped := slices.ContainsFunc(run.Scenarios, func(s scenario.Result) bool { return s.Verdict == check.Skipped })
		if len(run.Unrun) > 0 || len(run.Scenarios) == 0 || skipped { // what was not run is not as the page says
			code = report.ExitInconclusive
		}
		if len(differ) > 0 {
			code = report.ExitViolation
			fmt.Fprintf(out, "the results differ from docs/reference/dtm-under-test.md:\n  %s\n", strings.Join(differ, "\n  "))
		} else if code == report.ExitHeld {
			fmt.Fprintln(out, "the results match docs/reference/dtm-under-test.md")
		} else {
			fmt.Fprintln(out, "the results match docs/reference/dtm-under-test.md, but some scenarios did not run")
		}
	}
	if code != report.ExitHeld {
		return exitError(code)
	}
	return nil
}
