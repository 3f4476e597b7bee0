package schedules

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

// outdatedStores is the kind of Fault that starts a region's coordinator on an earlier snapshot of its etcd.
const outdatedStores = "outdated-stores"

// outdateStores checks that the coordinator serves nothing on the snapshot, and recovers the region as the runbook says.
// The coordinator stops in order first, so the journal has every commit and the clients' answers remain the oracle.
func (p *player) outdateStores(ctx context.Context, f Fault) error {
	coordinator, local := p.region(f.Region).Coordinators[0], route(f.Region, f.Region)
	data, snapshot := coordinator.Data(), coordinator.Data()+".snapshot"
	if err := errors.Join(coordinator.Signal(syscall.SIGSTOP), os.CopyFS(snapshot, os.DirFS(data)), coordinator.Signal(syscall.SIGCONT)); err != nil {
		return fmt.Errorf("take a snapshot of %s: %w", data, err)
	}
	if err := p.more(ctx, "a region takes payments after the snapshot", 20, local); err != nil {
		return err
	}
	if err := errors.Join(coordinator.Terminate(ctx), os.RemoveAll(data), os.Rename(snapshot, data), coordinator.Launch()); err != nil {
		return fmt.Errorf("start %s on the snapshot: %w", coordinator.Name, err)
	}
	if err := p.awaitStatus(ctx, "the status names the outdated etcd", "older than what the region has acknowledged"); err != nil {
		return err
	}
	before := p.counted(Unanswered)
	return p.hold(ctx, f, "requests unanswered while the etcd was refused", p.unansweredSince(before), func() error {
		return p.await(ctx, "region recover completes", func() error { return p.recoverStores(ctx, f.Region) })
	})
}

// recoverStores runs the recovery once. If it stops, it aborts the transactions in doubt: the journal shows that none was committed.
func (p *player) recoverStores(ctx context.Context, region string) error {
	out, stopped := p.output(ctx, recoveryOf(region, "--disks-lost", "--confirm-region", region)...)
	if stopped == nil || !strings.Contains(out, "transactions are in doubt") {
		return stopped
	}
	for _, owner := range p.d.All() {
		_, err := p.abortDoubts(ctx, owner.Name)
		stopped = errors.Join(stopped, err)
	}
	return stopped
}

// abortDoubts aborts a region's transactions in doubt, and returns their number.
func (p *player) abortDoubts(ctx context.Context, region string) (int, error) {
	var doubts struct{ Transactions []struct{ Gid string } }
	err := p.decode(ctx, &doubts, "tx", "list", "--in-doubt", "--region", region)
	if err != nil {
		return 0, err
	}
	for _, tx := range doubts.Transactions {
		p.count("aborted in doubt")
		err = errors.Join(err, p.command(ctx, "tx", "resolve", tx.Gid, "--abort", "--reason", "chaos", "--region", region))
	}
	return len(doubts.Transactions), err
}
