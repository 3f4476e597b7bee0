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
	kind, region := cmp.Or(kind, killOutage), p.region(name)
	if kind == oldDisksOutage {
		if err := p.backUpStores(ctx, region); err != nil {
			return outage{}, err
		}
	}
	o, err := p.withLeader(ctx, kind, name, p.outageOf(ctx, kind, name, peer))
	if err == nil && kind == unreplicatedOutage {
		links := p.adminLinksTo(name) // The other regions would otherwise read its journal.
		unread, kill := cutOf(links), o.fail
		err = errors.Join(need(len(links) > 0, "no link leads to the admin address of %s", name), unread.fail(), p.payUnreplicated(ctx, region))
		o.fail = func() error { return errors.Join(kill(), unread.heal()) }
	}
	return p.recorded(kind+" "+name, o, describe(kind, name, peer)...), err
}

// outageOf leaves the arbiter alone.
func (p *player) outageOf(ctx context.Context, kind, name, peer string) outage {
	region := p.region(name)
	o := outage{fail: func() error { return killRegion(region) }, heal: func() error { return p.restartRegion(ctx, region) }}
	switch kind {
	case linkOutage:
		return cutOf(p.linksBetween(name, peer), name, peer)
	case oneWayOutage:
		return cutOf(p.links(name, peer), name, peer)
	case grpcPortOutage, servicePortOutage:
		port := "/" + strings.TrimSuffix(kind, "-port")
		isOtherPort := func(k *netproxy.Link) bool { return !strings.Contains(k.Counters().Route, port) }
		return cutOf(slices.DeleteFunc(p.links(name, peer), isOtherPort), name, peer)
	case doubleOutage:
		second := p.outageOf(ctx, killOutage, peer, "")
		return outage{failed: []string{name, peer}, fail: together(o.fail, second.fail), heal: together(o.heal, second.heal)}
	case databaseOutage:
		o.fail, o.heal = region.Database.Kill, func() error { return p.startDatabase(ctx, region) }
	case freezeOutage:
		o = pauseOf(region.Coordinators[0], region.Wallet, region.Broker)
	case isolationOutage:
		o = cutOf(p.linksOf(region))
	case disksOutage, expiredDisksOutage:
		o.heal = func() error { return p.restartBlank(ctx, region) }
	case oldDisksOutage:
		o.heal = func() error { return p.restartOnBackup(ctx, region) }
	}
	o.failed = []string{name}
	return o
}

// withLeader makes a region's member the arbiter's leader, and adds it to an outage of the whole region.
// If two regions fail, the second's member stays, or the arbiter would have no majority.
func (p *player) withLeader(ctx context.Context, kind, name string, o outage) (outage, error) {
	if kind == databaseOutage || len(o.ends) > 0 {
		return o, nil
	}
	member := p.d.Arbiter[p.indexOf(name)]
	leader := outage{fail: func() error { member.Kill(); return nil }, heal: func() error { return member.Start(ctx) }}
	if kind == freezeOutage || kind == isolationOutage { // To the other sites, a paused member looks like an isolated one.
		leader = pauseOf(member)
	}
	if err := p.await(ctx, "the arbiter's leader moves to "+name, func() error { return p.d.MoveArbiterLeader(ctx, member) }); err != nil {
		return o, err
	}
	p.effect("%s fails with the arbiter's leader, %s", name, member.Name)
	return outage{failed: o.failed, fail: together(leader.fail, o.fail), heal: together(leader.heal, o.heal)}, nil
}

// linksOf returns a region's links to the arbiter, and those to and from all other regions.
func (p *player) linksOf(region *proc.Region) []*netproxy.Link {
	links := region.ArbiterLinks
	for _, other := range p.d.All() {
		links = slices.Concat(links, p.linksBetween(region.Name, other.Name))
	}
	return links
}

func (p *player) adminLinksTo(name string) []*netproxy.Link {
	return slices.DeleteFunc(slices.Clone(p.d.Links), func(k *netproxy.Link) bool { return !strings.Contains(k.Counters().Route, "-"+name+"/admin") })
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
	restarted := p.service.noteFaults(describe(restartCoordinator, region.Name, "")...)
	if err := p.terminate(ctx, coordinator); err != nil {
		return err
	}
	region.Wallet.Kill()
	if err := errors.Join(os.CopyFS(coordinator.Data()+".backup", os.DirFS(coordinator.Data())),
		p.execute(ctx, region, "CREATE DATABASE backup TEMPLATE payments", "CREATE DATABASE journal_backup TEMPLATE journal"),
		region.Wallet.Launch(), coordinator.Start(ctx)); err != nil {
		return fmt.Errorf("back up %s: %w", region.Name, err)
	}
	restarted()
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
