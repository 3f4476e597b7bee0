// Command bench-regions-payments takes every measurement of two regions (coordinator/bench/README.md).
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// common has the flags and the results that all commands share.
type common struct {
	Bin     string `help:"Directory of lockstep, lockstep-participants, fill-payments and credits (participants/replicated/example)." default:"bin" type:"path"`
	Devctl  string `help:"Path of devctl, which starts PostgreSQL under TMPDIR." default:"bin/devctl" type:"path"`
	Dir     string `help:"Where the run's other files go. It must be on a disk." default:"/var/tmp" type:"path"`
	Keep    bool   `help:"Keep the logs. They are always kept after a failure."`
	Details bool   `help:"Print the processes, the costliest statements, and the growth of each table and index."`
	Check   bool   `help:"Exit with 1 if a target is missed."`

	targets bench.Targets
}

// withPostgres runs f on a new server with normal durability and further settings.
func (c *common) withPostgres(ctx context.Context, settings string, f func(*proc.Server) error) (err error) {
	server, err := proc.OpenServer(ctx, c.Devctl, "postgres", false)
	if server != nil {
		defer func() { err = errors.Join(err, server.Close()) }()
	}
	if err != nil {
		return err
	}
	if err := bench.ConfigurePostgres(ctx, server, settings); err != nil {
		return err
	}
	if err := server.Exec(ctx, "CREATE EXTENSION pg_stat_statements"); err != nil {
		return err
	}
	return f(server)
}

// withConfig runs f on a new deployment in a new directory.
func (c *common) withConfig(ctx context.Context, cfg proc.Config, f func(*proc.Deployment) error) (err error) {
	if cfg.Dir, err = os.MkdirTemp(c.Dir, "bench-regions-payments-"); err != nil {
		return err
	}
	d, err := proc.New(ctx, cfg)
	defer func() {
		if err = errors.Join(err, d.Close()); err != nil || c.Keep {
			fmt.Println("the logs are in", cfg.Dir)
		} else {
			err = os.RemoveAll(cfg.Dir)
		}
	}()
	if err != nil {
		return err
	}
	if c.Details && cfg.Compact != nil {
		if err := printProcesses(d, cfg.Dir); err != nil {
			return err
		}
	}
	return f(d)
}

func main() {
	var cli struct {
		Common     common        `embed:""`
		Payments   benchmark     `cmd:"" default:"withargs" help:"The payment API on a new deployment. This is the default."`
		History    historyCmd    `cmd:"" help:"Handover, failover and drift after a long history, against a short one."`
		Production productionCmd `cmd:"" help:"Speed, recovery and memory on the production topology."`
		Survive    surviveCmd    `cmd:"" help:"Outages under lockstep serve --survive region, without an operator."`
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	command := kong.Parse(&cli, kong.BindTo(ctx, (*context.Context)(nil)),
		kong.Vars{"rows": survivalRowNames(), "phases": phaseNames(), "measures": "throughput,report,scan,handover,rejoin,failover,backlog,verify,storage"})
	cli.Payments.common, cli.History.common, cli.Production.common = &cli.Common, &cli.Common, &cli.Common
	fmt.Printf("%s; %d cores\n", time.Now().Format(time.DateTime), runtime.NumCPU())
	err := command.Run(&cli.Production, &cli.Common)
	stop()
	if cli.Common.Check {
		err = errors.Join(err, cli.Common.targets.Err())
	}
	command.FatalIfErrorf(err)
}
