package main

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// withDeployment runs f on a new deployment of the programs in bin.
func (b *benchmark) withDeployment(ctx context.Context, bin string, service proc.Service, f func(*proc.Deployment) error) error {
	return b.withTopology(ctx, bin, &proc.Compact{Postgres: b.postgres, Service: service}, f)
}

func (b *benchmark) withTopology(ctx context.Context, bin string, topology *proc.Compact, f func(*proc.Deployment) error) error {
	return b.withConfig(ctx, proc.Config{Bin: bin, Compact: topology}, f)
}

func printProcesses(d *proc.Deployment, dir string) error {
	pid, err := d.Regions[0].Database.PID()
	if err != nil {
		return err
	}
	fmt.Printf("\nlogs: %s\nPostgreSQL: pid %d\narbiter: pid %d, %s\n", dir, pid, d.Arbiter[0].PID(), d.Arbiter[0].Addr)
	for _, r := range d.Regions {
		for _, n := range []*proc.Node{r.Coordinators[0], r.Broker, r.Wallet} {
			fmt.Printf("%s: pid %d, %s\n", n.Name, n.PID(), n.Addr)
		}
		fmt.Printf("%[1]s admin: http://%[2]s\n%[1]s journal: %[3]s\n%[1]s participant database: %[4]s\n", r.Name, r.Admin[0], r.Journal, r.DB)
	}
	return nil
}

func participantURLs(d *proc.Deployment) []string {
	return []string{"http://" + d.Regions[0].Wallet.Addr, "http://" + d.Regions[1].Wallet.Addr}
}

// shop is a deployment of the payment service with open accounts.
type shop struct {
	*proc.Deployment
	client *checkout.Client
}

// withShop warms up a new payment service with some clients, runs f, and counts the money.
func (b *benchmark) withShop(ctx context.Context, bin string, clients int, f func(*shop) error) error {
	service := proc.JoinedPayments(nil)
	if bin == b.Baseline {
		service = proc.PaymentService
	}
	return b.withService(ctx, bin, service, clients, f)
}

func (b *benchmark) withService(ctx context.Context, bin string, service proc.Service, clients int, f func(*shop) error) error {
	return b.withAccounts(ctx, bin, &proc.Compact{Postgres: b.postgres, Service: service}, func(s *shop) error {
		if _, err := s.client.Workload(checkout.Merchants).Run(ctx, clients, b.WarmUp); err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
		return f(s)
	})
}

// withAccounts opens the accounts of a new payment service, runs f, and counts the money.
func (b *benchmark) withAccounts(ctx context.Context, bin string, topology *proc.Compact, f func(*shop) error) error {
	return b.withTopology(ctx, bin, topology, func(d *proc.Deployment) error {
		if topology.Survive {
			if err := d.AwaitProtection(ctx); err != nil {
				return err
			}
		}
		client, err := checkout.Open(ctx, participantURLs(d), nil, b.Buyers)
		if err != nil {
			return err
		}
		if err := f(&shop{d, client}); err != nil {
			return err
		}
		return client.Verify(ctx)
	})
}
