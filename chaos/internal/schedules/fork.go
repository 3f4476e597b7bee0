package schedules

import (
	"context"
	"errors"
	"fmt"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// fork lets a region take payments on empty stores, and then recovers it. Both branches of its history must count once.
// That requires the state after an upgrade from a release without store checks: the arbiter knows no stores, and no other region answers.
func (p *player) fork(ctx context.Context, f Fault, region *proc.Region) error {
	resume, err := p.pauseLoad(ctx)
	defer resume()
	if err != nil {
		return err
	}
	for _, each := range p.d.All() {
		each.Coordinators[0].Kill()
	}
	coordinator := region.Coordinators[0]
	if err := errors.Join(p.forgetStores(ctx, f.Region), os.RemoveAll(coordinator.Data()),
		p.execute(ctx, region, "DROP DATABASE journal WITH (FORCE)", "CREATE DATABASE journal"), coordinator.Launch()); err != nil {
		return err
	}
	const payments = 3
	for _, id := range region.Accounts[:payments] {
		if err := p.awaitCommit(ctx, "a region takes a payment on empty stores", p.scriptedPayment(id), f.Region); err != nil {
			return err
		}
	}
	p.effect("%s took %d payments on empty stores", f.Region, payments)
	for _, each := range p.d.All() {
		if each != region {
			err = errors.Join(err, each.Coordinators[0].Launch())
		}
	}
	if err != nil {
		return err
	}
	// The load stays paused until the fork is found, so that no transaction is left in doubt.
	if err := p.awaitStatus(ctx, "the status names the fork", "stores-refused.md"); err != nil {
		return err
	}
	resume()
	return p.holdUntilRecovered(ctx, f, "stores-refused.md", func() error {
		return p.recoverRegion(ctx, f, "--disks-lost", "--confirm-region", f.Region)
	})
}

// forgetStores deletes the arbiter's record of a region's etcd.
func (p *player) forgetStores(ctx context.Context, region string) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{p.d.Arbiter[0].Addr}})
	if err != nil {
		return fmt.Errorf("connect to the arbiter: %w", err)
	}
	a, key := arbiter.New(client, nil), region+"/0"
	row, err := a.Get(ctx, "stores", key)
	if err == nil {
		err = a.Delete(ctx, "stores", key, row.Rev)
	}
	return errors.Join(err, client.Close())
}
