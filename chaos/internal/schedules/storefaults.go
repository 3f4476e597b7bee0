package schedules

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the faults in which a store comes back with less than it has acknowledged.

var restoreBackup = []string{"DROP DATABASE payments WITH (FORCE)", "ALTER DATABASE backup RENAME TO payments"}

// execute runs statements on a region's server. It retries each, because a killed process's sessions may still be open.
func (p *player) execute(ctx context.Context, region *proc.Region, statements ...string) error {
	for _, statement := range statements {
		if err := p.retry(ctx, func() error { return region.Database.Exec(ctx, statement) }); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	return nil
}

// replaceDatabase restarts a region's service on a backup of its database or on an empty one, and then recovers that.
func (p *player) replaceDatabase(ctx context.Context, f Fault, region *proc.Region) error {
	whileStopped := func(statements ...string) error {
		region.Wallet.Kill()
		return errors.Join(p.execute(ctx, region, statements...), region.Wallet.Launch()) // It is not ready on a database that it cannot use.
	}
	template := "payments"
	if f.Kind == emptyDatabase {
		template = "template0"
	}
	if err := whileStopped("CREATE DATABASE backup TEMPLATE " + template); err != nil {
		return err
	}
	if err := p.more(ctx, "the region takes payments after the backup", 10, route(f.Region, f.Region)); err != nil {
		return err
	}
	if err := whileStopped(restoreBackup...); err != nil {
		return err
	}
	return p.holdUntilRecovered(ctx, f, "participant-database.md", func() error {
		return p.await(ctx, "the database is recovered", func() error {
			return p.command(ctx, "participant", "recover", "--region", f.Region, "--reason", "chaos")
		})
	})
}

// loseDirectory restarts a region's coordinator without its etcd, and then recovers the region.
// emptyStores erases the journal too. The other regions receive all of it first, so the clients' answers remain the oracle.
func (p *player) loseDirectory(ctx context.Context, f Fault, region *proc.Region) (err error) {
	var statements []string
	resume := func() {}
	if f.Kind == emptyStores {
		statements = []string{"DROP DATABASE journal WITH (FORCE)", "CREATE DATABASE journal"}
		resume, err = p.pauseLoad(ctx)
	}
	coordinator := region.Coordinators[0]
	if err == nil {
		coordinator.Kill()
		err = errors.Join(os.RemoveAll(coordinator.Data()), p.execute(ctx, region, statements...), coordinator.Launch())
	}
	if resume(); err != nil {
		return err
	}
	return p.holdUntilRecovered(ctx, f, "stores-refused.md", func() error {
		return p.recoverRegion(ctx, Fault{Region: f.Region}, "--disks-lost", "--confirm-region", f.Region)
	})
}

// holdUntilRecovered waits until the status names a runbook, lets the clients send, and then calls recovery.
func (p *player) holdUntilRecovered(ctx context.Context, f Fault, runbook string, recovery func() error) error {
	return p.hold(ctx, f, "problems in region status that name "+runbook, func() (int64, error) { return p.namings(ctx, runbook) }, recovery)
}

// namings counts how often the status prints a text.
func (p *player) namings(ctx context.Context, text string) (int64, error) {
	out, err := p.output(ctx, "region", "status")
	return int64(strings.Count(out, text)), err
}
