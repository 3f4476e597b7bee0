package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/sim"
)

// simCommands are the simulator's part of the command line.
type simCommands struct {
	Sim    simCmd    `cmd:"" group:"Test Lockstep itself:" help:"Run the deterministic simulator on a range of seeds. Exits with 1 at the first violation."`
	Replay replayCmd `cmd:"" group:"Investigate a failed run:" help:"Repeat a scenario from its recorded schedule, or run one simulator seed and print its trace."`
	Shrink shrinkCmd `cmd:"" group:"Investigate a failed run:" help:"Minimize a failing scenario or simulator seed by removing faults and operations."`
}

// simFlags say which run of the simulator is meant: the same flags give the same run, to the byte.
type simFlags struct {
	Seed    uint64 `help:"The simulator's seed."`
	Mode    string `help:"safety: all faults heal and every transaction must end. liveness: faults persist and the unaffected parts must make progress." enum:"safety,liveness" default:"safety"`
	Clients int    `help:"Number of transactions." default:"120"`
	journalsFlag
	Without string `help:"Disable one safety rule, such as cancel-tried. An unknown name lists them all."`
}

// journalsFlag says by what journal a run is made.
type journalsFlag struct {
	Journals string `help:"Use real SQLite journals in this directory, ideally /dev/shm. The default model journal is about 20 times faster." type:"existingdir"`
}

// valid wants a seed where no directory names a run, and a rule that there is.
func (f *simFlags) valid(dir string) error {
	if (dir == "") == (f.Seed == 0) {
		return errors.New("a directory of a run on real processes, or --seed of the simulator: one of the two")
	}
	if _, ok := sim.Shortcut(f.Without); f.Without != "" && !ok {
		return fmt.Errorf("--without %s: there is no such rule; there are %s", f.Without, strings.Join(sim.Shortcuts(), ", "))
	}
	return nil
}

func (f *simFlags) options() sim.Options {
	rules, _ := sim.Shortcut(f.Without)
	return sim.Options{Mode: sim.Mode(f.Mode), Clients: f.Clients, Rules: rules, Journals: f.Journals}
}

// simCmd runs many seeds.
type simCmd struct {
	From  uint64        `help:"The first seed." default:"1"`
	Seeds uint64        `help:"How many seeds to run, half of them in each mode." default:"1000"`
	For   time.Duration `help:"Stop after this time. 0 means no limit." default:"0"`
	journalsFlag
}

// Run ends at the first violation.
func (c *simCmd) Run(out io.Writer) error {
	start, begun, runs := time.Now(), 0, 0
	for seed := c.From; seed < c.From+c.Seeds && (c.For == 0 || time.Since(start) < c.For); seed++ {
		mode := sim.Safety
		if seed%2 == 0 {
			mode = sim.Liveness
		}
		r := sim.Run(seed, sim.Options{Mode: mode, Journals: c.Journals})
		if begun, runs = begun+r.Begun, runs+1; r.Err != nil {
			fmt.Fprintf(out, "seed %d, mode %s: %v\nnext: lockstep-chaos shrink --seed %d --mode %s%s\n", seed, mode, r.Err, seed, mode, c.again())
			return exitError(1)
		}
	}
	took := time.Since(start)
	fmt.Fprintf(out, "%d seeds, %d transactions, %.0f a second, no violation, %s\n", runs, begun, float64(begun)/took.Seconds(), took.Round(time.Millisecond))
	return nil
}

// again is the flag as it is given again.
func (f journalsFlag) again() string {
	if f.Journals == "" {
		return ""
	}
	return " --journals " + f.Journals
}

type replayCmd struct {
	Dir string `arg:"" optional:"" help:"A scenario's directory under a run's --out, or its schedule.json."`
	simFlags
	realFlags
	Times int  `help:"Number of replays. Real processes are not deterministic." default:"1"`
	Quiet bool `help:"For a simulator seed: print the script and the result without the trace."`
}

// Validate is kong's.
func (c *replayCmd) Validate() error { return c.valid(c.Dir) }

// Run prints the trace of one run.
func (c *replayCmd) Run(ctx context.Context, out io.Writer) error {
	if c.Dir != "" {
		return c.real(ctx, out)
	}
	opt := c.options()
	opt.Keep = !c.Quiet
	return show(out, sim.Run(c.Seed, opt))
}

type shrinkCmd struct {
	Dir string `arg:"" optional:"" help:"A scenario's directory under a run's --out, or its schedule.json."`
	simFlags
	realFlags
	Tries  int           `help:"Number of runs before a smaller schedule counts as passing." default:"2"`
	Budget time.Duration `help:"Start no further process run after this time." default:"15m"`
}

// Validate is kong's.
func (c *shrinkCmd) Validate() error { return c.valid(c.Dir) }

// Run prints the smallest script that still fails, and the trace of its run.
func (c *shrinkCmd) Run(ctx context.Context, out io.Writer) error {
	if c.Dir != "" {
		return c.real(ctx, out)
	}
	s, failed := sim.Shrink(c.Seed, c.options())
	if !failed {
		fmt.Fprintf(out, "seed %d does not fail: there is nothing to shrink\n", c.Seed)
		return nil
	}
	fmt.Fprintf(out, "%d runs; %d transactions and %d faults are enough\n", s.Runs, s.Options.Clients, len(s.Script))
	s.Options.Keep = true
	return show(out, sim.Run(c.Seed, s.Options))
}

// show prints a run; a violation is exit code 1.
func show(out io.Writer, r sim.Result) error {
	for _, line := range r.Lines {
		fmt.Fprintln(out, line)
	}
	fmt.Fprintf(out, "seed %d, script:\n%s\ntrace %s, %d events, %d ms of simulated time\n", r.Seed, r.Script, r.Trace, r.Events, r.Millis)
	if r.Err != nil {
		fmt.Fprintln(out, "violation:", r.Err)
		return exitError(1)
	}
	fmt.Fprintf(out, "no violation: %d transactions, %d committed, %d aborted\n", r.Begun, r.Committed, r.Aborted)
	return nil
}
