package demo

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// What the acts wait for at the most, and parts of the whole duration at which they begin, where those before are done.
const (
	quietLimit = 90 * time.Second

	killAt    = 0.15
	moveAt    = 0.25
	cutAt     = 0.40
	plantAt   = 0.48
	healAt    = 0.60
	loseAt    = 0.70
	loadEnds  = 0.95
	movedMost = 64 // slots
)

// owners asks the arbiter who owns which slot.
func (d *demo) owners(ctx context.Context) (*slot.Map, error) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	cli, err := etcdstore.Connect(ctx, etcdstore.Cluster{Endpoints: d.world.Topology(nil).Arbiter})
	if err != nil {
		return nil, err
	}
	defer cli.Close()
	return arbiter.New(cli, nil).Owners(ctx)
}

func (d *demo) findHomes(ctx context.Context) (*slot.Map, error) {
	m, err := d.owners(ctx)
	if err == nil {
		d.load.setOwners(m)
	}
	return m, err
}

// beginLoad starts to pay in every region.
func (d *demo) beginLoad(ctx context.Context) error {
	if _, err := d.findHomes(ctx); err != nil {
		return err
	}
	d.load.start(ctx, d.world.regions)
	d.watch.start(ctx)
	d.act("Sending up to %d orders/s to POST /v1/payments in each region; clients retry with the same key in any region", d.cfg.Rate)
	return d.until(ctx, killAt)
}

// moveSlots hands slots over while both regions pay, those of accounts among them.
func (d *demo) moveSlots(ctx context.Context) error {
	if err := d.until(ctx, moveAt); err != nil {
		return err
	}
	// A coordinator that has only just come back has not heard of the others yet, and the preflight would say no.
	if err := d.caughtUp(ctx); err != nil {
		return err
	}
	from, to := d.world.regions[0], d.world.regions[1]
	m, err := d.findHomes(ctx)
	if err != nil {
		return err
	}
	var moving, used []int
	for _, accounts := range [][]string{d.load.buyers, d.load.merchants} {
		for i, id := range d.load.atHome(from.name, accounts) {
			if i%2 == 1 && !slices.Contains(used, slot.Of(id)) {
				moving = append(moving, slot.Of(id))
			}
			used = append(used, slot.Of(id))
		}
	}
	for n := range m {
		if len(moving) < movedMost && m[n].Region == from.name && !slices.Contains(used, n) {
			moving = append(moving, n)
		}
	}
	var list []string
	for _, n := range moving {
		list = append(list, strconv.Itoa(n))
	}
	before := d.load.made[to.name].Load() + d.load.made[from.name].Load()
	d.watch.mark(from.name, "handover", "%d slots leave for %s", len(moving), to.name)
	out, err := d.lockstep(ctx, "region", "handover", "--context", d.world.context, "--from", from.name, "--to", to.name, "--slots", strings.Join(list, ","),
		"--pause", "200ms", "--max-lag", "30s", "--deadline", "20s", "--reason", "lockstep demo")
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	d.watch.mark(to.name, "handover", "%d slots have arrived from %s", len(moving), from.name)
	if m, err = d.findHomes(ctx); err != nil {
		return err
	}
	for _, n := range moving {
		if m[n].Region != to.name || m[n].Status != slot.Active {
			return fmt.Errorf("slot %d was handed over and is %s in %s", n, m[n].Status, m[n].Region)
		}
	}
	d.act("lockstep region handover moved %d slots from %s to %s; %d orders were paid meanwhile", len(moving), from.name, to.name,
		d.load.made[to.name].Load()+d.load.made[from.name].Load()-before)
	return nil
}

// cutLink cuts what is between the coordinators and brokers of all regions: each goes on with its own slots.
func (d *demo) cutLink(ctx context.Context) error {
	if err := d.until(ctx, cutAt); err != nil {
		return err
	}
	d.apartSince = time.Now().Add(-10 * time.Second) // what is planted is in payments that are young
	d.load.apart.Store(true)
	if _, err := d.world.chaos.ask(ctx, "cut"); err != nil {
		return err
	}
	d.watch.mark("", "cut", "the link between the regions is cut, both directions")
	d.act("Cut the link between the regions' coordinators and brokers")
	before := map[string]int64{}
	for _, r := range d.world.regions {
		before[r.name] = d.load.made[r.name].Load()
	}
	if err := d.askAcross(ctx); err != nil {
		return err
	}
	if err := d.until(ctx, plantAt); err != nil {
		return err
	}
	if err := d.plant(ctx); err != nil {
		return err
	}
	if err := d.until(ctx, healAt); err != nil {
		return err
	}
	var counts []string
	err := d.poll(ctx, quietLimit, 100*time.Millisecond, func() (bool, error) {
		counts = nil
		for _, r := range d.world.regions {
			n := d.load.made[r.name].Load() - before[r.name]
			if n == 0 {
				return false, fmt.Errorf("region %s made no payment while the link was cut", r.name)
			}
			counts = append(counts, fmt.Sprintf("%s %d", r.name, n))
		}
		return true, nil
	})
	if err == nil {
		d.act("Each region kept paying its own orders: %s", strings.Join(counts, ", "))
	}
	return err
}

// askAcross sends an order to the wrong side of the cut, expects a retryable answer that names the other side, and retries there.
func (d *demo) askAcross(ctx context.Context) error {
	near, far := d.world.regions[0], d.world.regions[1]
	p, began := d.load.newPurchase(near.name, far.name, far.name), time.Now()
	answer, err := p.request().send(ctx, near)
	if err != nil {
		return err
	}
	if answer.status != http.StatusServiceUnavailable || !strings.Contains(answer.Detail, "region "+far.name) {
		return fmt.Errorf("%s answered an order that needs %s with %s", near.name, far.name, answer)
	}
	d.act("An order that needs %s got 503 from %s after %.1f s, naming the region; its client retries there", far.name, near.name, time.Since(began).Seconds())
	ctx, cancel := context.WithTimeout(ctx, quietLimit)
	defer cancel()
	d.load.pay(ctx, p, far)
	return nil
}

// heal heals the link and waits until the regions have caught up.
func (d *demo) heal(ctx context.Context) error {
	links, err := d.world.chaos.ask(ctx, "heal")
	if err != nil {
		return err
	}
	var ended, refused, bytes uint64
	for _, k := range links {
		ended, refused, bytes = ended+k.EndedConns, refused+k.RefusedConns, bytes+k.RefusedBytes
	}
	if ended == 0 || bytes == 0 {
		return fmt.Errorf("the partition had no effect: %d connections ended, %d refused, %d bytes refused", ended, refused, bytes)
	}
	d.watch.mark("", "heal", "the link is healed; it had ended %d connections and refused %d, with %d bytes", ended, refused, bytes)
	before := time.Now()
	if err := d.caughtUp(ctx); err != nil {
		return err
	}
	d.togetherAt = time.Now()
	d.watch.mark("", "caught up", "all regions have what the others decided meanwhile")
	d.act("Restored the link: replication caught up in %.1f s", time.Since(before).Seconds())
	d.load.apart.Store(false)
	return nil
}

// caughtUp waits until no region is more than a moment behind another.
func (d *demo) caughtUp(ctx context.Context) error {
	const moment = 2000 // ms
	deadline := time.Now().Add(quietLimit)
	for {
		behind := ""
		for _, r := range d.world.regions {
			st, err := regionStatus(ctx, r)
			switch {
			case err != nil:
				behind = err.Error()
			case worst(st) > moment:
				behind = fmt.Sprintf("%s is %d ms behind", r.name, worst(st))
			}
			if err != nil {
				continue
			}
			for _, o := range st.Origins {
				if o.HeardMillis < 0 || o.HeardMillis > 5*moment {
					behind = fmt.Sprintf("%s has not heard %s for %d ms", r.name, o.Region, o.HeardMillis)
				}
				for _, s := range o.Stopped {
					if !s.Missing {
						return fmt.Errorf("in %s, replication of slot %d of %s has stalled: %s", r.name, s.Slot, o.Region, s.Reason)
					}
				}
			}
		}
		if behind == "" {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %v %s", quietLimit, behind)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
}
