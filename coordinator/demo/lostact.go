package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dev"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file turns on --survive region and kills a region. The demo only watches the failover, the recovery and the failback.

const (
	// aloneFor is how long the others go on without it, once its accounts pay again.
	aloneFor = 3 * time.Second
	// refundsInSurvivor is the number of orders that are refunded while the region is lost.
	refundsInSurvivor = 10
)

// loss is what was measured while a region was lost.
type loss struct {
	region, heir            *region
	killed                  time.Time
	detect, switched, first time.Duration // since the kill
	slots, back             int           // failed over; moved back
	alone                   int64         // payments made without it
}

// protect turns the mode on under load. The earlier acts run without it, because it would fail over during a long partition.
func (d *demo) protect(ctx context.Context) error {
	before := time.Now()
	for _, r := range d.world.regions {
		if err := r.coord.Stop(); err != nil {
			return fmt.Errorf("stop the coordinator of %s: %w", r.name, err)
		}
		r.coord.With("--survive", "region", "--failback-after", "1s")
		if err := r.coord.Start(ctx); err != nil {
			return err
		}
	}
	if err := d.home().awaitStatus(ctx, "the deployment is protected", dev.IsProtected); err != nil {
		return err
	}
	d.watch.mark("", "protected", "the coordinators run with --survive region")
	d.act("Restarted the coordinators with --survive region: the deployment was protected after %.1f s", time.Since(before).Seconds())
	return nil
}

// loseRegion kills everything of the first region, with the first member of the arbiter.
func (d *demo) loseRegion(ctx context.Context) error {
	if err := d.until(ctx, loseAt); err != nil {
		return err
	}
	from := d.world.regions[0]
	d.loss = &loss{region: from, heir: d.world.regions[1]}
	owners, err := d.findHomes(ctx)
	if err != nil {
		return err
	}
	for _, o := range owners {
		d.loss.slots += btoi(o.Region == from.name)
	}
	pids := from.pids()
	d.loss.killed = time.Now()
	from.Kill()
	d.watch.mark(from.name, "lost", "everything of %s is killed: %s", from.name, pids)
	d.act("Lost region %s: killed all of its processes (%s)", from.name, pids)
	return d.awaitFailover(ctx)
}

// pids names a region's processes.
func (r *region) pids() string {
	var parts []string
	for _, n := range r.Nodes() {
		parts = append(parts, fmt.Sprintf("%s %d", strings.TrimPrefix(n.Name, r.name+"/"), n.PID()))
	}
	return strings.Join(parts, ", ")
}

// awaitFailover repeats an order with the lost region's accounts until it is paid, and times the failover from the arbiter's record.
func (d *demo) awaitFailover(ctx context.Context) error {
	l := d.loss
	probe := d.load.newPurchase(l.heir.name, l.region.name, l.region.name)
	probing, stop := context.WithTimeout(ctx, quietLimit)
	defer stop()
	if d.load.pay(probing, probe, l.heir); !probe.paid() {
		return fmt.Errorf("an order with the accounts of %s was answered with %s", l.region.name, probe.answer)
	}
	l.first = probe.answered.Sub(l.killed)
	d.watch.mark(l.heir.name, "first success", "the first payment from an account of %s works again", l.region.name)
	if err := l.heir.awaitStatus(ctx, "the failover has ended", func(s *control.Status) bool { return s.Operation == nil }); err != nil {
		return err
	}
	run, err := d.lastRun(ctx, failover.Forced)
	if err != nil {
		return err
	}
	if len(run.Batches) == 0 {
		return fmt.Errorf("the failover has ended without slots: %+v", run)
	}
	given := time.UnixMilli(run.Batches[0].Given)
	l.detect, l.switched = time.UnixMilli(run.BegunMillis).Sub(l.killed), given.Sub(l.killed)
	d.watch.markAt(given, l.heir.name, "failover", fmt.Sprintf("%s has taken the %d slots of %s", l.heir.name, l.slots, l.region.name))
	d.act("With no command, %s took over %d slots; the accounts of %s paid again %.1f s after the kill", l.heir.name, l.slots, l.region.name, l.first.Seconds())
	if err := d.refundInSurvivor(ctx); err != nil {
		return err
	}
	if _, err := d.findHomes(ctx); err != nil {
		return err
	}
	return d.goOn(ctx)
}

// refundInSurvivor repeats and refunds orders that the lost region had paid.
func (d *demo) refundInSurvivor(ctx context.Context) error {
	l := d.loss
	merchants, refunded := d.load.atHome(l.region.name, d.load.merchants), 0
	var refunds errgroup.Group
	for _, p := range d.load.paidBefore(l.killed) {
		if p.region != l.region.name || !slices.Contains(merchants, p.merchant) || refunded == refundsInSurvivor {
			continue
		}
		refunds.Go(func() error { return p.repeatAndRefund(ctx, l.heir) })
		refunded++
	}
	if err := refunds.Wait(); err != nil {
		return err
	}
	if refunded == 0 {
		return fmt.Errorf("%s paid no order that could be refunded", l.region.name)
	}
	d.act("Repeated %d of the last orders of %s in %s, got the original payments, and refunded them there", refunded, l.region.name, l.heir.name)
	return nil
}

// goOn pays on without the lost region, and checks that no transaction waits for it.
func (d *demo) goOn(ctx context.Context) error {
	l := d.loss
	began, before := time.Now(), d.load.made[l.heir.name].Load()
	err := d.poll(ctx, quietLimit, time.Second, func() (bool, error) {
		if l.alone = d.load.made[l.heir.name].Load() - before; l.alone == 0 {
			return false, fmt.Errorf("%s made no payment while %s was lost", l.heir.name, l.region.name)
		}
		open, err := d.inDoubt(ctx)
		if len(open) > 0 {
			return false, fmt.Errorf("%d transactions are in doubt, such as %s", len(open), open[0])
		}
		return err == nil && time.Since(began) >= aloneFor, err
	})
	if err == nil {
		d.act("Paid %d orders in %s without %s; no transaction is in doubt", l.alone, l.heir.name, l.region.name)
	}
	return err
}

// bringBack starts the lost region from its disks, and waits until it has rejoined.
func (d *demo) bringBack(ctx context.Context) error {
	l, before := d.loss, time.Now()
	err := d.world.StartRegion(ctx, l.region.Region)
	if err != nil {
		return err
	}
	d.watch.mark(l.region.name, "return", "everything of %s starts again from its disks: %s", l.region.name, l.region.pids())
	d.act("Restarted %s from its disks", l.region.name)
	err = l.heir.awaitStatus(ctx, l.region.name+" has rejoined", func(s *control.Status) bool {
		return dev.IsProtected(s) && s.Survival.Regions[l.region.name] == survival.Current.String()
	})
	if err != nil {
		return err
	}
	d.watch.mark(l.region.name, "settled", "%s has every commit again", l.region.name)
	d.act("Recovery took %.1f s and no command: %s has every commit again", time.Since(before).Seconds(), l.region.name)
	return d.awaitFailback(ctx)
}

// awaitFailback waits until the region has its slots back.
func (d *demo) awaitFailback(ctx context.Context) error {
	l := d.loss
	err := l.heir.awaitStatus(ctx, l.region.name+" has its slots back", func(s *control.Status) bool {
		l.back = 0
		for _, owner := range s.Owners {
			l.back += btoi(owner == l.region.name)
		}
		return s.Operation == nil && l.back >= l.slots
	})
	if err != nil {
		return err
	}
	d.watch.mark(l.region.name, "failback", "%s has %d slots again", l.region.name, l.back)
	d.act("The automatic failback returned %d slots to %s", l.back, l.region.name)
	_, err = d.findHomes(ctx)
	return err
}
