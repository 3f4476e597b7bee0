package retries

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// The values of Fault.Outage.
const (
	databaseOutage = "database"
	linkOutage     = "link"
	freezeOutage   = "freeze"
	disksOutage    = "disks"
)

var survivedOutages = []string{databaseOutage, linkOutage, freezeOutage, disksOutage}

// planOutage returns the functions that start and end the outage of a survive scenario.
func (p *player) planOutage(ctx context.Context, f Fault) (fail, heal func() error, _ error) {
	region := p.region(f.Region)
	switch f.Outage {
	case databaseOutage:
		return region.Database.Kill, func() error { return p.startDatabase(ctx, region) }, nil
	case linkOutage:
		links := slices.Concat(p.links(f.Region, f.To), p.links(f.To, f.Region))
		return onEach(links, func(k *netproxy.Link) error { return k.Cut(netproxy.Drop) }),
			onEach(links, func(k *netproxy.Link) error { k.Heal(); return nil }), nil
	}
	leader, err := p.arbiterLeader(ctx)
	if err != nil {
		return nil, nil, err
	}
	p.effect("%s fails with the arbiter's leader, %s", f.Region, leader.Name)
	if f.Outage == freezeOutage {
		nodes := []*proc.Node{leader, region.Coordinators[0], region.Wallet, region.Broker}
		return onEach(nodes, func(n *proc.Node) error { return n.Signal(syscall.SIGSTOP) }),
			onEach(nodes, func(n *proc.Node) error { return n.Signal(syscall.SIGCONT) }), nil
	}
	fail = func() error {
		leader.Kill()
		return killRegion(region)
	}
	return fail, func() error {
		if err := leader.Start(ctx); err != nil {
			return err
		}
		if f.Outage == disksOutage {
			return p.restartBlank(ctx, region)
		}
		return p.restartRegion(ctx, region)
	}, nil
}

func onEach[T any](items []T, do func(T) error) func() error {
	return func() (err error) {
		for _, item := range items {
			err = errors.Join(err, do(item))
		}
		return err
	}
}

func (p *player) arbiterLeader(ctx context.Context) (leader *proc.Node, _ error) {
	var endpoints []string
	for _, member := range p.d.Arbiter {
		endpoints = append(endpoints, member.Addr)
	}
	err := p.await(ctx, "the arbiter has a leader", func() error {
		members, err := check.ReadMembers(ctx, "arbiter", endpoints)
		i := slices.IndexFunc(members, func(m check.Member) bool { return m.ID == m.Leader })
		if i >= 0 {
			leader = p.d.Arbiter[i]
		}
		return errors.Join(err, need(i >= 0, "no member leads"))
	})
	return leader, err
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
