package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file starts and ends the outages that take a region out.

// outage is prepared and has not begun.
type outage struct {
	fail, heal func() error
	// failed are the regions that must be put out. After a link fault, the coordinators choose one of ends instead.
	failed, ends []string
}

// planOutage prepares an outage of one region. peer is the other end of a link, or the second region that dies.
func (p *player) planOutage(ctx context.Context, kind, name, peer string) (outage, error) {
	o, err := p.outageByKind(ctx, kind, name, peer)
	return p.recorded(cmp.Or(kind, kill)+" "+name, o), err
}

func (p *player) outageByKind(ctx context.Context, kind, name, peer string) (outage, error) {
	region := p.region(name)
	o := outage{failed: []string{name}, fail: func() error { return killRegion(region) }, heal: func() error { return p.restartRegion(ctx, region) }}
	switch kind {
	case databaseOutage:
		o.fail, o.heal = region.Database.Kill, func() error { return p.startDatabase(ctx, region) }
		return o, nil
	case linkOutage:
		return cutOf(p.linksBetween(name, peer), name, peer), nil
	case oneWayOutage:
		return cutOf(p.links(name, peer), name, peer), nil
	case grpcPortOutage, servicePortOutage:
		port := "/" + strings.TrimSuffix(kind, "-port")
		isOtherPort := func(k *netproxy.Link) bool { return !strings.Contains(k.Counters().Route, port) }
		return cutOf(slices.DeleteFunc(p.links(name, peer), isOtherPort), name, peer), nil
	}
	member := p.d.Arbiter[p.indexOf(name)]
	leader := outage{fail: func() error { member.Kill(); return nil }, heal: func() error { return member.Start(ctx) }}
	switch kind {
	case freezeOutage:
		o, leader = pauseOf(region.Coordinators[0], region.Wallet, region.Broker), pauseOf(member)
	case isolationOutage:
		links := region.ArbiterLinks
		for _, other := range p.d.All() {
			links = slices.Concat(links, p.linksBetween(name, other.Name))
		}
		o, leader = cutOf(links), pauseOf(member) // To the other sites, a paused member looks like an isolated one.
	case disksOutage, expiredDisksOutage:
		o.heal = func() error { return p.restartBlank(ctx, region) }
	case oldDisksOutage:
		if err := p.backUpStores(ctx, region); err != nil {
			return o, err
		}
		o.heal = func() error { return p.restartOnBackup(ctx, region) }
	}
	if err := p.await(ctx, "the arbiter's leader moves to "+name, func() error { return p.d.MoveArbiterLeader(ctx, member) }); err != nil {
		return o, err
	}
	p.effect("%s fails with the arbiter's leader, %s", name, member.Name)
	o = outage{failed: []string{name}, fail: together(leader.fail, o.fail), heal: together(leader.heal, o.heal)}
	switch kind {
	case doubleOutage: // The second region's member stays, or the arbiter would have no majority.
		o.failed = append(o.failed, peer)
		o.fail = together(o.fail, func() error { return killRegion(p.region(peer)) })
		o.heal = together(o.heal, func() error { return p.restartRegion(ctx, p.region(peer)) })
	case unreplicatedOutage:
		return o, p.payUnreplicated(ctx, region)
	}
	return o, nil
}

func (p *player) linksBetween(a, b string) []*netproxy.Link {
	return slices.Concat(p.links(a, b), p.links(b, a))
}

func cutOf(links []*netproxy.Link, ends ...string) outage {
	return outage{ends: ends, fail: onEach(links, func(k *netproxy.Link) error { return k.Cut(netproxy.Drop) }),
		heal: onEach(links, func(k *netproxy.Link) error { k.Heal(); return nil })}
}

func pauseOf(nodes ...*proc.Node) outage {
	return outage{fail: onEach(nodes, func(n *proc.Node) error { return n.Signal(syscall.SIGSTOP) }),
		heal: onEach(nodes, func(n *proc.Node) error { return n.Signal(syscall.SIGCONT) })}
}

// together returns a function that runs the steps concurrently.
func together(steps ...func() error) func() error {
	return func() error {
		var group errgroup.Group
		for _, step := range steps {
			group.Go(step)
		}
		return group.Wait()
	}
}

func onEach[T any](items []T, do func(T) error) func() error {
	return func() (err error) {
		for _, item := range items {
			err = errors.Join(err, do(item))
		}
		return err
	}
}

// payUnreplicated commits payments that another region can learn only from the arbiter. The load does not repeat them.
func (p *player) payUnreplicated(ctx context.Context, region *proc.Region) error {
	killBrokers(region)
	var group errgroup.Group
	for _, id := range region.Accounts {
		group.Go(func() error { return p.requireAnswer(ctx, region.Name, p.newPayment(id, id, 100), history.Committed) })
	}
	return group.Wait()
}

// backUpStores copies a region's etcd and databases during an orderly restart, and lets the load outdate the copies.
func (p *player) backUpStores(ctx context.Context, region *proc.Region) error {
	coordinator := region.Coordinators[0]
	if err := p.terminate(ctx, coordinator); err != nil {
		return err
	}
	region.Wallet.Kill()
	if err := errors.Join(os.CopyFS(coordinator.Data()+".backup", os.DirFS(coordinator.Data())),
		p.execute(ctx, region, "CREATE DATABASE backup TEMPLATE payments", "CREATE DATABASE journal_backup TEMPLATE journal"),
		region.Wallet.Launch(), coordinator.Start(ctx)); err != nil {
		return fmt.Errorf("back up %s: %w", region.Name, err)
	}
	if err := p.everyRoutePays(ctx); err != nil {
		return err
	}
	return p.awaitProtected(ctx)
}

func (p *player) restartOnBackup(ctx context.Context, region *proc.Region) error {
	data := region.Coordinators[0].Data()
	if err := errors.Join(os.RemoveAll(data), os.Rename(data+".backup", data)); err != nil {
		return err
	}
	restoreJournal := []string{"DROP DATABASE journal WITH (FORCE)", "ALTER DATABASE journal_backup RENAME TO journal"}
	return p.restartRegion(ctx, region, slices.Concat(restoreBackup, restoreJournal)...)
}

func (p *player) terminate(ctx context.Context, node *proc.Node) error {
	ctx, cancel := context.WithTimeout(ctx, p.HangAfter)
	defer cancel()
	if err := node.Terminate(ctx); err != nil {
		return &Violation{node.Name + " stops on SIGTERM", err}
	}
	return nil
}

// restartBlank starts a killed region without its etcd, its databases and its topics. Kafka's directory stays formatted.
func (p *player) restartBlank(ctx context.Context, region *proc.Region) error {
	entries, err := os.ReadDir(region.Broker.Data())
	for _, entry := range entries {
		if name := entry.Name(); name != "meta.properties" && name != "bootstrap.checkpoint" {
			err = errors.Join(err, os.RemoveAll(filepath.Join(region.Broker.Data(), name)))
		}
	}
	if err := errors.Join(err, os.RemoveAll(region.Coordinators[0].Data())); err != nil {
		return err
	}
	return p.restartRegion(ctx, region, emptyDatabases...)
}
