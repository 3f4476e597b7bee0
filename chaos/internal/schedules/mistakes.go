package schedules

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/eventlog"
)

// This file has the faults that are an operator's wrong settings. Correcting the setting must be enough.

// restartWith restarts a process with another argument. It may not become ready.
func restartWith(node *proc.Node, old, replacement string) error {
	node.Kill()
	node.Replace(old, replacement)
	return node.Launch()
}

// useWrongDatabase starts a region's service on another region's database. A drift repair must not damage that one.
func (p *player) useWrongDatabase(ctx context.Context, f Fault, region *proc.Region) error {
	foreign := p.region(f.To).DB
	if err := restartWith(region.Wallet, region.DB, foreign); err != nil {
		return err
	}
	return p.holdUntilRecovered(ctx, f, "participant-database.md", func() error {
		if p.command(ctx, "region", "verify") == nil {
			return &Violation{"region verify fails on a foreign database", errors.New("it has succeeded")}
		}
		for _, step := range []string{"run", "apply"} { // Either may refuse. The comparison afterwards shows any damage.
			p.effect("drift %s succeeded: %t", step, p.command(ctx, "drift", step) == nil)
		}
		return restartWith(region.Wallet, foreign, region.DB)
	})
}

// duplicateCoordinator starts a second coordinator of a region on new stores, and points the region's service at it.
func (p *player) duplicateCoordinator(ctx context.Context, f Fault, region *proc.Region) error {
	addrs, err := local.FreeAddrs(3)
	if err != nil {
		return err
	}
	name := fmt.Sprint("duplicate-", f.Region, "-", len(p.closers))
	at := local.Addresses{GRPC: addrs[0], Admin: addrs[1], HTTP: addrs[2]}
	duplicate := p.d.Node(name, local.Embedded(filepath.Join(p.Dir, name), at).InRegion(f.Region, region.File))
	p.closers = append(p.closers, duplicate.Close)
	if err := errors.Join(duplicate.Launch(), restartWith(region.Wallet, region.GRPC[0], duplicate.Addr)); err != nil {
		return err
	}
	return p.holdUntilRecovered(ctx, f, "stores-refused.md", func() error {
		duplicate.Kill()
		return restartWith(region.Wallet, duplicate.Addr, region.GRPC[0])
	})
}

// addPartitions enlarges a region's topic and restarts its coordinator.
func (p *player) addPartitions(ctx context.Context, f Fault, region *proc.Region) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(region.BrokerAddr))
	if err != nil {
		return err
	}
	defer client.Close()
	byLeader, err := leaders(ctx, region)
	if err != nil {
		return err
	}
	count := int32(byLeader[1] + byLeader[2] + 20)
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: eventlog.Topic(f.Region), Count: count}}
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("add partitions in %s: %w", f.Region, err)
	}
	p.effect("%s %s: its topic has %d partitions", f.Kind, f.Region, count)
	if err := p.everyRoutePays(ctx); err != nil {
		return err
	}
	return p.recorder.During(Fault{Kind: kill, Region: f.Region}.label(), func() error {
		region.Coordinators[0].Kill()
		if err := region.Coordinators[0].Start(ctx); err != nil {
			return &Violation{"a coordinator starts on a topic with added partitions", err}
		}
		return nil
	})
}

// makeReadOnly makes the service's database read-only and ends its sessions.
func (p *player) makeReadOnly(ctx context.Context, f Fault, region *proc.Region) error {
	set := func(value string) error {
		return p.execute(ctx, region, "ALTER DATABASE payments SET default_transaction_read_only = "+value,
			"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'payments'")
	}
	if err := set("on"); err != nil {
		return err
	}
	return p.hold(ctx, f, "mentions of a read-only database in region status", func() (int64, error) {
		return p.namings(ctx, "read-only")
	}, func() error { return set("off") })
}
