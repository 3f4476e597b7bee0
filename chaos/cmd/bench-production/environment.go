package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// environment is a running deployment.
type environment struct {
	*proc.Deployment
	regions []*proc.Region
	// accounts and clients are by region, and only for wallets. There is one client for each coordinator.
	accounts [][]string
	clients  [][]*client.Client
	https    bench.HTTP
}

// deploy runs f on a new deployment of the payment service or of the wallets.
func (o *options) deploy(ctx context.Context, regions int, payments bool, f func(*environment) error) (err error) {
	production := &proc.Production{Devctl: o.Devctl, KafkaLibs: cmp.Or(o.KafkaLibs, proc.KafkaLibs()), Direct: true, OneRegion: regions == 1, Payments: payments, Flags: o.Flag}
	if err := production.Check(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.Dir, "bench-production-")
	if err != nil {
		return err
	}
	d, err := proc.New(ctx, proc.Config{Dir: dir, Bin: o.Bin, Production: production})
	defer func() {
		if err = errors.Join(err, d.Close()); err != nil || o.Keep {
			fmt.Println("the logs are in", dir)
		} else {
			err = os.RemoveAll(dir)
		}
	}()
	if err != nil {
		return err
	}
	return f(&environment{Deployment: d, regions: d.Regions[:regions], https: bench.NewHTTP(d.ClientTLS())})
}

// withWallets runs f on a new deployment of two regions with funded wallets.
func (o *options) withWallets(ctx context.Context, accounts int, f func(*environment) error) error {
	return o.deploy(ctx, 2, false, func(e *environment) error { return e.withAccounts(ctx, accounts, f) })
}

func (e *environment) withAccounts(ctx context.Context, accounts int, f func(*environment) error) (err error) {
	regions := len(e.regions)
	e.accounts, e.clients = make([][]string, regions), make([][]*client.Client, regions)
	for i := range accounts { // A new deployment deals the slots to its regions in turn.
		id := accountPrefix + strconv.Itoa(i)
		home := slot.Of(id) % regions
		e.accounts[home] = append(e.accounts[home], id)
	}
	var funding errgroup.Group
	for _, r := range e.regions {
		funding.Go(func() error { return e.fund(ctx, r, accounts) })
	}
	if err := funding.Wait(); err != nil {
		return fmt.Errorf("fund the accounts: %w", err)
	}
	for i, r := range e.regions {
		for _, address := range r.Secured.GRPC {
			c, dialErr := client.Dial(address, client.WithDialOptions(grpc.WithTransportCredentials(credentials.NewTLS(e.ClientTLS()))))
			if dialErr != nil {
				return dialErr
			}
			defer func() { err = errors.Join(err, c.Close()) }()
			e.clients[i] = append(e.clients[i], c)
		}
	}
	return f(e)
}

// lockstep runs a region command with the last region's file.
func (e *environment) lockstep(ctx context.Context, args ...string) (string, error) {
	out, err := e.Tool(ctx, append(args, "--context", e.regions[len(e.regions)-1].File)...)
	if err != nil {
		err = fmt.Errorf("lockstep %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return out, err
}
