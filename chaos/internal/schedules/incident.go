package schedules

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the schedules that run on Setup.Wallets, and so can test a team's own participant.
// Their clients use every protocol, and their commands come from the runbooks. A schedule file cannot contain them.

const (
	walletsWorkload = "wallets"

	runbookLoss         = "runbook-region-loss"
	runbookDiskLoss     = "runbook-disk-loss"
	interruptedHandover = "interrupted-handover"
)

// RegionLossRunbooks fails east over with a value of --at-risk, provokes conflicting decisions, and recovers it.
func RegionLossRunbooks(atRisk string) *Schedule { return onWallets(runbookLoss, atRisk) }

// DiskLossRunbooks fails east over, erases its data, and rebuilds it.
func DiskLossRunbooks() *Schedule { return onWallets(runbookDiskLoss, "allow") }

// InterruptedHandovers interrupts the payment service's handover at each step.
func InterruptedHandovers() *Schedule { return onWallets(interruptedHandover, "") }

func onWallets(kind, atRisk string) *Schedule {
	return &Schedule{Workload: walletsWorkload, Regions: 2, Scenarios: []Fault{{Kind: kind, Region: "east", To: "west", atRisk: atRisk}}}
}

var (
	// moveFlags keep a busy machine from failing a move's preflight or deadline.
	moveFlags = []string{"--batch", "256", "--deadline", "1m", "--max-lag", "5m"}
	// scanAll makes a drift scan include the latest transactions.
	scanAll  = []string{"--settle", "0s"}
	planHash = regexp.MustCompile(`--plan (\w+)`)
)

func (p *player) incident(ctx context.Context, f Fault) error {
	if err := p.outcomes(ctx, "at the start", p.newOrders(), east, west); err != nil {
		return err
	}
	if f.Kind == interruptedHandover {
		return p.recorder.During("interrupted handovers", func() error { return p.interruptHandovers(ctx) })
	}
	if err := p.handOver(ctx); err != nil {
		return err
	}
	if err := p.drained(ctx); err != nil {
		return err
	}
	return p.recorder.During("loss of east", func() error { return p.loseEast(ctx, f) })
}

func (p *player) loseEast(ctx context.Context, f Fault) error {
	p.d.Regions[east].Broker.Kill() // from here on, east replicates nothing
	if err := p.outcomes(ctx, "before the failure", p.newOrders(), east); err != nil {
		return err
	}
	if f.Kind == runbookDiskLoss {
		return p.loseDisks(ctx)
	}
	conflicts := p.newConflicts()
	if err := conflicts.beforeFailure(ctx); err != nil {
		return err
	}
	if err := p.during(ctx, "the failover", func() error { return p.regionLost(ctx) }); err != nil {
		return err
	}
	if err := conflicts.afterFailover(ctx); err != nil {
		return err
	}
	if err := p.during(ctx, "the return", func() error { return p.startEast(ctx) }); err != nil {
		return err
	}
	if err := conflicts.settle(ctx); err != nil {
		return err
	}
	return p.regionReturned(ctx)
}

// handOver moves half of east's accounts to west and back.
func (p *player) handOver(ctx context.Context) error {
	if p.Brief || p.has(runbookDiskLoss) {
		return nil
	}
	if err := p.moveSlots(ctx, east, west); err != nil {
		return err
	}
	return p.moveSlots(ctx, west, east)
}

func (p *player) moveSlots(ctx context.Context, from, to int) error {
	slots := "0"
	for n := 2; n < proc.Moving; n += 2 {
		slots += fmt.Sprint(",", n)
	}
	args := append([]string{"region", "handover", "--from", p.d.Regions[from].Name, "--to", p.d.Regions[to].Name, "--slots", slots}, moveFlags...)
	return p.during(ctx, "the handover to "+p.d.Regions[to].Name, func() error {
		return p.awaitSuccess(ctx, args...)
	})
}

func (p *player) eastNodes() []*proc.Node {
	region := p.d.Regions[east]
	nodes := []*proc.Node{region.Broker, region.Wallet, region.Coordinators[0]}
	if p.hasService() {
		nodes = append(nodes, p.shops[east])
	}
	return nodes
}

func (p *player) killEast() {
	p.recorder.Step("east killed")
	for _, node := range slices.Backward(p.eastNodes()) {
		node.Kill()
	}
}

func (p *player) startEast(ctx context.Context) error {
	p.recorder.Step("east restarts")
	for _, node := range p.eastNodes() {
		if err := node.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (p *player) regionLost(ctx context.Context) error {
	time.Sleep(time.Duration(20+p.Seed%100) * time.Millisecond) // the new orders are in flight by then
	p.killEast()
	b := p.openRunbook("region-lost", "What to do")
	b.until(ctx, "region watch", "next: lockstep region failover")
	if hash := planHash.FindStringSubmatch(b.once(ctx, "region failover")); hash != nil {
		b.values["HASH"] = hash[1:]
	}
	b.once(ctx, "region failover")
	b.until(ctx, "region status", "the at-risk policy of")
	b.do(func() error { return p.awaitSuccess(ctx, "region", "verify") })
	// This scan reports the unreplicated commits. The recovery must close those findings.
	b.do(func() error {
		return p.awaitSuccess(ctx, "drift", "run", "--without", "east", "--reason", "the outage")
	})
	return b.end()
}

// regionReturned recovers east. No finding is accepted.
func (p *player) regionReturned(ctx context.Context) error {
	b := p.openRunbook("region-returned", "What to do")
	for _, o := range p.orders {
		o.scripted = false
	}
	b.do(func() error { return p.outcomes(ctx, "after the recovery", p.orders, east, west) })
	b.do(func() error { return p.drained(ctx) })
	b.step("region recover", func(args []string) error {
		return p.during(ctx, "the failback", func() error {
			_, err := p.requireExit(ctx, 0, append(args, moveFlags...)...)
			return err
		})
	})
	return b.end()
}

// loseDisks fails an idle east and rebuilds it. One client does not retry until a drift scan has found half of its payment.
func (p *player) loseDisks(ctx context.Context) error {
	orphan := p.newOrder(execute, p.d.Reserved.Spender, p.d.Reserved.Suspense, 500)
	orphan.scripted = true
	if err := errors.Join(p.expect(ctx, "before the failure", orphan, east, orphan.send, history.Committed), p.awaitFinished(ctx)); err != nil {
		return err
	}
	p.killEast()
	if err := p.during(ctx, "the failover", func() error { return p.regionLost(ctx) }); err != nil {
		return err
	}
	b := p.openRunbook("region-returned", "When its disks are gone")
	b.do(func() error { return p.rebuildEast(ctx) })
	b.step("region recover", func(args []string) error {
		out, err := p.requireExit(ctx, 1, args...)
		if err == nil && (!strings.Contains(out, "LOST WINDOW") || !strings.Contains(out, orphan.Key)) {
			err = fmt.Errorf("the recovery does not name the lost window and %s:\n%s", orphan.Key, out)
		}
		return err
	})
	b.do(func() error { return p.expect(ctx, "after the rebuild", orphan, west, orphan.send, history.Committed) })
	if err := b.end(); err != nil {
		return err
	}
	return p.regionReturned(ctx)
}

func (p *player) rebuildEast(ctx context.Context) error {
	region := p.d.Regions[east]
	paths, err := p.d.Disk(region)
	for _, path := range paths {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err := errors.Join(err, p.startEast(ctx)); err != nil {
		return err
	}
	return p.retry(ctx, func() error {
		var slots []struct{ Here bool }
		if err := p.call(ctx, region.Tap.URL()+"/lockstep/state", nil, nil, &slots); err != nil {
			return err
		}
		if slices.Contains(slots, struct{ Here bool }{true}) {
			return errors.New("east's wallet has not learned that it holds replicas")
		}
		return p.d.OpenAccounts(ctx, region)
	})
}
