package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// regionWatchCmd looks whether a region is dead, from here and from the other regions. By itself it does nothing about it.
type regionWatchCmd struct {
	contextFile
	From     string        `help:"Region to watch." required:"" placeholder:"NAME"`
	To       string        `help:"The region that would take over its slots." required:"" placeholder:"NAME"`
	DeadFor  time.Duration `help:"Declare the region failed after it has been unreachable this long, from here and from every other region." default:"60s"`
	Every    time.Duration `help:"Time between health checks." default:"1s"`
	Auto     bool          `help:"Fail over automatically if the region has failed and every safety check passes. Requires --fence-cmd."`
	Recover  bool          `help:"With --auto: after the failover, wait for the region to return and run region recover. It never gives up transactions."`
	FenceCmd string        `help:"Shell command that powers off or isolates the failed region. It gets LOCKSTEP_REGION and must exit with 0 only on success." placeholder:"CMD"`
	FencedBy string        `help:"How --fence-cmd fences the region: power, network or quorum (also spelled quota)." enum:"power,network,quorum,quota" default:"power"`
	AtRisk   string        `help:"What the failed region's accounts may spend: block, limit or allow. Defaults to block, or to limit with --cap." placeholder:"POLICY"`
	Cap      int64         `help:"With --at-risk limit: the most each account may spend, in minor units." placeholder:"AMOUNT"`
	CoolDown time.Duration `help:"Minimum time between a forced failover and an automatic one. With --continuous, it applies only if you set it." default:"30m"`
	OnSwitch string        `help:"Shell command that moves client traffic after the failover, as for region failover." placeholder:"CMD"`
	Once     bool          `help:"Check once, and exit with 1 if the region is not healthy."`

	Continuous bool `help:"Keep watching after a failover, a recovery or a refusal, and also treat a region that cannot commit as failed. With --auto, a handover is aborted, and a drift finding blocks only its account."`
}

// AfterApply is a kong hook. A continuous watcher is a service, so by default it fails over as soon as that is safe.
func (c *regionWatchCmd) AfterApply(parsed *kong.Context) error {
	isCoolDown := func(step *kong.Path) bool { return step.Flag != nil && step.Flag.Name == "cool-down" }
	if c.Continuous && !slices.ContainsFunc(parsed.Path, isCoolDown) {
		c.CoolDown = 0
	}
	return c.contextFile.AfterApply(parsed)
}

// Run watches until the region is dead, or once.
func (c *regionWatchCmd) Run(e *env) error {
	if c.Auto && c.FenceCmd == "" {
		return usageError{errors.New("--fence-cmd: required with --auto, because an unfenced region may still spend money")}
	}
	if c.Recover && (!c.Auto || c.Once) {
		return usageError{errors.New("--recover: requires --auto, and excludes --once")}
	}
	return c.with(e, c.run)
}

func (c *regionWatchCmd) run(e *env, o *opened) error {
	if err := o.Monitor().CheckWatch(e.ctx, c.failover().request()); err != nil {
		return err
	}
	if c.Auto {
		if err := o.Monitor().RequireAttended(e.ctx); err != nil {
			return err
		}
	}
	if c.Continuous {
		return (&continuousWatch{regionWatchCmd: c, e: e, o: o, out: linePrinter{e: e}}).watch()
	}
	if c.Recover {
		if waiting, err := c.failedOver(e, o); err != nil {
			return err
		} else if waiting {
			return c.recoverOnReturn(e, o)
		}
	}
	said := ""
	var unreachable stopwatch
	for {
		s := o.Monitor().Health(e.ctx, c.From)
		dead, why := s.Dead(unreachable.observe(s.Unreachable), c.DeadFor)
		switch {
		case dead:
			return c.found(e, o)
		case c.Once && !s.Unreachable:
			fmt.Fprintf(e.out, "%s lives: %s\n", c.From, why)
			return nil
		case c.Once:
			return &failure{fmt.Errorf("%s is not considered failed: %s", c.From, why), fmt.Sprintf("lockstep region watch --from %s --to %s %s", c.From, c.To, c.here())}
		case why != said && s.Unreachable:
			fmt.Fprintf(e.out, "%s: %s\n", c.From, why)
		}
		said = why
		if !delay.Wait(e.ctx, c.Every) {
			return context.Cause(e.ctx)
		}
	}
}

// failover is the command that an operator would run.
func (c *regionWatchCmd) failover() *regionFailoverCmd {
	return &regionFailoverCmd{contextFile: c.contextFile, From: c.From, To: c.To, FencedBy: c.FencedBy, ConfirmRegion: c.From, Plan: control.AnyPlan, AtRisk: c.AtRisk, Cap: c.Cap, OnSwitch: c.OnSwitch,
		Why: control.NoReason, Scan: control.DefaultScan}
}

func (c *regionWatchCmd) byHand() string { return c.failover().again("--dry-run") }

func (c *regionWatchCmd) silence() string {
	return fmt.Sprintf("unreachable for %v from here and from every other region", c.DeadFor)
}

// found tells that the region is dead, and where that was asked for and every guard allows it, fails over.
func (c *regionWatchCmd) found(e *env, o *opened) error {
	fmt.Fprintf(e.out, "%s has failed: it was unreachable for %v from here and from every other region\n", c.From, c.DeadFor)
	if !c.Auto {
		next(e.out, c.byHand())
		return nil
	}
	if err := c.failOver(e, o, c.silence()); err != nil || !c.Recover {
		return err
	}
	return c.recoverOnReturn(e, o)
}

// failOver checks the guards, fences the region and takes its slots.
func (c *regionWatchCmd) failOver(e *env, o *opened, cause string) error {
	f, by := c.failover(), c.byHand()
	f.Why = "watch: " + cause
	if err := o.Failovers().CheckAutomatic(e.ctx, actor(""), f.request(), c.CoolDown, c.Continuous); control.CodeOf(err) == control.Forbidden {
		return err
	} else if err != nil {
		return &failure{err, by}
	}
	cmd := exec.CommandContext(e.ctx, "sh", "-c", c.FenceCmd)
	cmd.Env = append(os.Environ(), "LOCKSTEP_REGION="+c.From)
	cmd.Stdout, cmd.Stderr = e.out, e.err
	if err := cmd.Run(); err != nil {
		return &failure{fmt.Errorf("--fence-cmd: %w: %s may still spend money, so no failover was started", err, c.From), by}
	}
	if c.Continuous {
		out := &linePrinter{e: e}
		if err := o.Moves().AbortPlanned(e.ctx, actor(""), f.Why, out.line); err != nil || out.err != nil {
			return cmp.Or(err, out.err)
		}
	}
	return f.run(e, o)
}
