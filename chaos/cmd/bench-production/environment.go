package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// environment is a running deployment with funded accounts.
type environment struct {
	*proc.Deployment
	regions []*proc.Region
	// accounts and clients are by region. There is one client for each coordinator.
	accounts [][]string
	clients  [][]*client.Client
	https    *http.Client
}

// with runs f on a new deployment.
func (o *options) with(ctx context.Context, regions, accounts int, f func(*environment) error) (err error) {
	production := &proc.Production{Devctl: o.Devctl, KafkaLibs: cmp.Or(o.KafkaLibs, proc.KafkaLibs()), Direct: true, OneRegion: regions == 1, Flags: o.Flag}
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
	e := &environment{Deployment: d, regions: d.Regions[:regions], accounts: make([][]string, regions), clients: make([][]*client.Client, regions),
		https: &http.Client{Timeout: 10 * time.Minute, Transport: &http.Transport{TLSClientConfig: d.ClientTLS()}}}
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
			c, dialErr := client.Dial(address, client.WithDialOptions(grpc.WithTransportCredentials(credentials.NewTLS(d.ClientTLS()))))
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

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
