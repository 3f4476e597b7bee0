package retries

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

var (
	// moveFlags keep a busy machine from failing a move's preflight or deadline.
	moveFlags = []string{"--batch", "256", "--deadline", "1m", "--max-lag", "5m"}
	// scanAll makes a drift scan include the latest transactions.
	scanAll  = []string{"--settle", "0s"}
	planHash = regexp.MustCompile(`--plan (\w+)`)
)

func (r *run) incident(ctx context.Context) error {
	if err := r.outcomes(ctx, "at the start", r.newOrders(), east, west); err != nil {
		return err
	}
	if r.HandoverSteps {
		return r.recorder.During("interrupted handovers", func() error { return r.interruptHandovers(ctx) })
	}
	if err := r.handOver(ctx); err != nil {
		return err
	}
	if err := r.drained(ctx); err != nil {
		return err
	}
	return r.recorder.During("loss of east", func() error { return r.loseEast(ctx) })
}

func (r *run) loseEast(ctx context.Context) error {
	r.d.Regions[east].Broker.Kill() // from here on, east replicates nothing
	if err := r.outcomes(ctx, "before the failure", r.newOrders(), east); err != nil {
		return err
	}
	if r.DisksGone {
		return r.loseDisks(ctx)
	}
	conflicts := r.newConflicts()
	if err := conflicts.beforeFailure(ctx); err != nil {
		return err
	}
	if err := r.during(ctx, "the failover", func() error { return r.regionLost(ctx) }); err != nil {
		return err
	}
	if err := conflicts.afterFailover(ctx); err != nil {
		return err
	}
	if err := r.during(ctx, "the return", func() error { return r.startEast(ctx) }); err != nil {
		return err
	}
	return r.regionReturned(ctx, func() error { return conflicts.settle(ctx) })
}

// handOver moves half of east's accounts to west and back.
func (r *run) handOver(ctx context.Context) error {
	if r.Brief || r.DisksGone {
		return nil
	}
	if err := r.moveSlots(ctx, east, west); err != nil {
		return err
	}
	return r.moveSlots(ctx, west, east)
}

func (r *run) moveSlots(ctx context.Context, from, to int) error {
	slots := "0"
	for n := 2; n < proc.Moving; n += 2 {
		slots += fmt.Sprint(",", n)
	}
	args := append([]string{"region", "handover", "--from", r.d.Regions[from].Name, "--to", r.d.Regions[to].Name, "--slots", slots}, moveFlags...)
	return r.during(ctx, "the handover to "+r.d.Regions[to].Name, func() error {
		return eventually(ctx, func() error { return r.tool(ctx, args...) })
	})
}

func (r *run) eastNodes() []*proc.Node {
	region := r.d.Regions[east]
	nodes := []*proc.Node{region.Broker, region.Wallet, region.Coordinators[0]}
	if r.payments() {
		nodes = append(nodes, r.shops[east])
	}
	return nodes
}

func (r *run) killEast() {
	r.recorder.Step("east killed")
	for _, node := range slices.Backward(r.eastNodes()) {
		node.Kill()
	}
}

func (r *run) startEast(ctx context.Context) error {
	r.recorder.Step("east restarts")
	for _, node := range r.eastNodes() {
		if err := node.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) regionLost(ctx context.Context) error {
	time.Sleep(time.Duration(20+r.Seed%100) * time.Millisecond) // the new orders are in flight by then
	r.killEast()
	b := r.openRunbook("region-lost", "What to do")
	b.until(ctx, "region watch", "next: lockstep region failover")
	if hash := planHash.FindStringSubmatch(b.once(ctx, "region failover", 0)); hash != nil {
		b.values["HASH"] = hash[1:]
	}
	b.once(ctx, "region failover", 0)
	b.until(ctx, "region status", "the at-risk policy of")
	b.do(func() error { return r.toolPasses(ctx, "region", "verify") })
	// This scan reports the unreplicated commits. The recovery must close those findings.
	b.do(func() error { return r.toolPasses(ctx, "drift", "run", "--without", "east", "--reason", "the outage") })
	return b.end()
}

// regionReturned calls settle and recovers east. No finding is accepted.
func (r *run) regionReturned(ctx context.Context, settle func() error) error {
	b := r.openRunbook("region-returned", "What to do")
	drain := func(stage string) {
		b.do(func() error { return r.outcomes(ctx, stage, r.orders, east, west) })
		b.do(func() error { return r.drained(ctx) })
	}
	b.do(settle)
	for _, o := range r.orders {
		o.scripted = false
	}
	drain("after the recovery")
	b.step("region recover", func(args []string) error {
		return r.during(ctx, "the failback", func() error {
			_, err := r.lockstep(ctx, 0, append(args, moveFlags...)...)
			return err
		})
	})
	drain("at the end")
	b.do(func() error { return r.toolPasses(ctx, "region", "verify") })
	b.do(func() error { return r.toolPasses(ctx, append([]string{"drift", "verify"}, scanAll...)...) })
	return b.end()
}

func (r *run) toolPasses(ctx context.Context, args ...string) error {
	return eventually(ctx, func() error { return r.tool(ctx, args...) })
}

// loseDisks fails an idle east and rebuilds it. One client does not retry until a drift scan has found half of its payment.
func (r *run) loseDisks(ctx context.Context) error {
	orphan := r.newOrder(execute, r.d.Reserved.Spender, r.d.Reserved.Suspense, 500)
	orphan.scripted = true
	if err := errors.Join(r.expect(ctx, "before the failure", orphan, east, orphan.send, history.Committed), r.finished(ctx)); err != nil {
		return err
	}
	r.killEast()
	if err := r.during(ctx, "the failover", func() error { return r.regionLost(ctx) }); err != nil {
		return err
	}
	b := r.openRunbook("region-returned", "When its disks are gone")
	b.do(func() error { return r.rebuildEast(ctx) })
	b.step("region recover", func(args []string) error {
		out, err := r.lockstep(ctx, 1, args...)
		if err == nil && (!strings.Contains(out, "LOST WINDOW") || !strings.Contains(out, orphan.Key)) {
			err = fmt.Errorf("the recovery does not name the lost window and %s:\n%s", orphan.Key, out)
		}
		return err
	})
	b.do(func() error { return r.expect(ctx, "after the rebuild", orphan, west, orphan.send, history.Committed) })
	if err := b.end(); err != nil {
		return err
	}
	return r.regionReturned(ctx, func() error { return nil })
}

func (r *run) rebuildEast(ctx context.Context) error {
	region := r.d.Regions[east]
	paths, err := r.d.Disk(region)
	for _, path := range paths {
		err = errors.Join(err, os.RemoveAll(path))
	}
	if err := errors.Join(err, r.startEast(ctx)); err != nil {
		return err
	}
	return eventually(ctx, func() error {
		var slots []struct{ Here bool }
		if err := r.call(ctx, region.Tap.URL()+"/lockstep/state", nil, nil, &slots); err != nil {
			return err
		}
		if slices.Contains(slots, struct{ Here bool }{true}) {
			return errors.New("east's wallet has not learned that it holds replicas")
		}
		return r.d.OpenAccounts(ctx, region)
	})
}
