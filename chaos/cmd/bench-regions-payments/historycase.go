package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/internal/fill"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	process "github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// historyCase is the deployment of one case.
type historyCase struct {
	*historyCmd
	results
	orders  int
	isLarge bool
	// offered is half of the peak, in payments per second.
	offered float64

	deployment *proc.Deployment
	east, west *proc.Region
	client     *checkout.Client
}

type step struct {
	name   string
	wanted bool
	run    func(context.Context) error
}

// comparison lists the steps of the small and the large case.
func (s *historyCase) comparison() []step {
	return []step{
		{"fill", true, s.fillAndProtect},
		{"load the indexes", true, s.loadIndexes},
		{"report", s.selected("report"), s.dailyReports},
		{"throughput", true, s.throughput},
		{"scan", s.selected("scan"), s.incrementalScan},
		{"handover", s.selected("handover"), s.handovers},
		{"rejoin", s.selected("rejoin"), s.rejoin},
		{"leave --survive region", s.failsOverByHand(), s.endProtection},
		{"failover", s.selected("failover"), s.failover},
		{"backlog", s.selected("backlog") && s.isLarge, s.failoversWithBacklog},
		{"count the money", true, s.countMoney},
		{"verify", s.selected("verify"), s.verify},
	}
}

// measure runs steps on a new deployment.
func (s *historyCase) measure(ctx context.Context, steps []step) error {
	topology := &proc.Compact{Postgres: s.postgres, Service: proc.JoinedPayments(nil), LateGateway: true, Links: s.RTT > 0, ThreeArbiters: true}
	return s.withConfig(ctx, proc.Config{Bin: s.Bin, Compact: topology}, func(d *proc.Deployment) error {
		s.deployment = d
		if err := d.SeparateSites(s.RTT); err != nil {
			return err
		}
		return s.takeSteps(ctx, steps)
	})
}

func (s *historyCase) takeSteps(ctx context.Context, steps []step) error {
	s.east, s.west = s.deployment.Regions[0], s.deployment.Regions[1]
	s.client = checkout.Existing([]string{"http://" + s.east.Wallet.Addr, "http://" + s.west.Wallet.Addr}, s.orders)
	for _, step := range steps {
		if !step.wanted {
			continue
		}
		began := time.Now()
		if err := step.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		fmt.Printf("  (%s: done in %.0f s)\n", step.name, time.Since(began).Seconds())
	}
	return s.readMemory(slices.Concat(nodesOf(s.east), nodesOf(s.west), s.deployment.Arbiter)...)
}

// nodesOf lists a region's processes in the order in which they start.
func nodesOf(r *proc.Region) []*proc.Node { return []*proc.Node{r.Broker, r.Wallet, r.Coordinators[0]} }

func (r *results) readMemory(nodes ...*proc.Node) error {
	for _, n := range nodes {
		bytes, err := process.PeakRSSBytes(n.PID())
		if err != nil {
			return fmt.Errorf("read the memory of %s: %w", n.Name, err)
		}
		r.noteMemory(n.Name, bytes)
	}
	return nil
}

func (s *historyCase) kill(nodes ...*proc.Node) error {
	err := s.readMemory(nodes...)
	for _, n := range slices.Backward(nodes) {
		n.Kill()
	}
	return err
}

// lockstep runs a command of the CLI, whose memory counts too.
func (s *historyCase) lockstep(ctx context.Context, format string, values ...any) error {
	args := strings.Fields(fmt.Sprintf(format, values...))
	name := "lockstep " + strings.Join(args[:2], " ")
	command := exec.CommandContext(ctx, s.deployment.Program("lockstep"), append(args, "--context", s.west.File)...)
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out[max(0, len(out)-4000):])
	}
	s.noteMemory(name, command.ProcessState.SysUsage().(*syscall.Rusage).Maxrss*1024)
	return nil
}

func (s *historyCase) fill(ctx context.Context) error {
	return fill.Orders(ctx, s.deployment, s.postgres, s.orders)
}

const surviveFlag = "--survive=region"

// fillAndProtect enters the mode with the restart after the fill, whose history belongs to the slots' first epochs.
func (s *historyCase) fillAndProtect(ctx context.Context) error {
	for _, r := range s.deployment.Regions {
		r.Coordinators[0].With(surviveFlag)
	}
	if err := s.fill(ctx); err != nil {
		return err
	}
	return s.deployment.AwaitProtection(ctx)
}

func (s *historyCase) failsOverByHand() bool {
	return s.selected("failover") || s.selected("backlog") && s.isLarge
}

// endProtection restarts both coordinators together, so that neither fails the other over.
func (s *historyCase) endProtection(ctx context.Context) error {
	coordinators := []*proc.Node{s.east.Coordinators[0], s.west.Coordinators[0]}
	if err := s.kill(coordinators...); err != nil {
		return err
	}
	var starts errgroup.Group
	for _, n := range coordinators {
		n.Replace(surviveFlag, "--survive=")
		starts.Go(func() error { return n.Start(ctx) })
	}
	if err := starts.Wait(); err != nil {
		return err
	}
	err := bench.Await(ctx, time.Second, func() error {
		return s.deployment.AskArbiter(ctx, func(ctx context.Context, a *arbiter.Arbiter) error {
			owners, err := a.Owners(ctx)
			if err == nil && survival.AnyStrict(owners) {
				return errors.New("some slots are still protected")
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	return s.awaitHealthy(ctx, "east", "west")
}
