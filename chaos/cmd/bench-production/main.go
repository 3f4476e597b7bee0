// Command bench-production measures payments, recovery and memory on the production topology (docs/performance.md).
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

type options struct {
	Bin       string   `help:"Directory of lockstep and lockstep-participants." default:"bin" type:"path"`
	Devctl    string   `help:"Path of devctl, which starts PostgreSQL." default:"bin/devctl" type:"path"`
	KafkaLibs string   `help:"Directory of Apache Kafka's jars. Defaults to the one that devctl installs." type:"path"`
	Dir       string   `help:"Where the run's files go. It must be on a disk." default:"/var/tmp" type:"path"`
	Flag      []string `help:"An extra flag for the coordinators, such as --flag=--drift-scan=off." sep:"none"`
	Keep      bool     `help:"Keep the logs. They are always kept after a failure."`
	Check     bool     `help:"Exit with 1 if a target is missed."`

	Speed    speedCmd    `cmd:"" default:"withargs" help:"The payment API against pgbench: throughput, latency, lag and cost in one and two regions, and the draining of a backlog."`
	Recovery recoveryCmd `cmd:"" help:"Handover and automatic failover with many funded accounts."`
	Soak     soakCmd     `cmd:"" help:"The coordinators' memory under a steady load."`

	targets bench.Targets
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var o options
	command := kong.Parse(&o, kong.BindTo(ctx, (*context.Context)(nil)), kong.Bind(&o))
	fmt.Printf("%s\n%s; one machine, no added network delay\n\n", time.Now().Format(time.DateTime), proc.ProductionTopology)
	err := command.Run()
	stop()
	if o.Check {
		err = errors.Join(err, o.targets.Err())
	}
	command.FatalIfErrorf(err)
}
