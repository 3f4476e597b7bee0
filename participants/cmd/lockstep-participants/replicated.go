package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"regexp"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/shop"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

var participantName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,31}$`)

func (c *serveCmd) validateReplicated() error {
	switch {
	case !c.Replicated && c.Schema != "":
		return errors.New("--barrier-schema requires --replicated")
	case !c.Replicated:
	case c.lastDB() == "" || c.Coordinator == "":
		return errors.New("--replicated requires --db and --coordinator")
	case c.DBBuyer != "" || c.DBMerchant != "" || c.BaseURL != "" || c.AllowUnfenced:
		return errors.New("--db-buyer, --db-merchant, --base-url and --allow-unfenced do not apply with --replicated")
	case c.TargetLatency < 0:
		return errors.New("--target-latency must not be negative")
	case !participantName.MatchString(c.Participant):
		return fmt.Errorf("--participant %q must be 1 to 32 lower-case letters, digits and hyphens", c.Participant)
	}
	return nil
}

// checkMode refuses a database of the other mode. Its paid orders would be unknown, and could be charged again.
func (c *serveCmd) checkMode(ctx context.Context, address string) (err error) {
	table, problem := shop.Table, "the database belongs to a replicated payment service; add --replicated"
	if c.Replicated {
		table, problem = "payment", "the database belongs to a single-region payment service; --replicated requires a new database"
	}
	db, _, err := sqldb.Open(ctx, address)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	switch err := db.QueryRowContext(ctx, "SELECT 1 FROM "+table+" LIMIT 1").Scan(new(int)); {
	case err == nil:
		return errors.New(problem)
	case errors.Is(err, sql.ErrNoRows), sqlformat.IsMissingTable(err), sqlformat.IsDenied(err):
		return nil
	default:
		return err
	}
}

// runReplicated serves one region of the active-active payment service.
func (c *serveCmd) runReplicated(ctx context.Context, log *slog.Logger) (err error) {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetGCPercent(400) // The live heap is small, so the default would collect several times for each batch.
		debug.SetMemoryLimit(512 << 20)
	}
	coordinator, err := c.Upstream.dial(c.Coordinator)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, coordinator.Close()) }()
	if len(c.DB) > 1 {
		return c.runOnSeveral(ctx, coordinator.MergeReads(c.Participant), log)
	}
	return c.runOnOne(ctx, coordinator.MergeReads(c.Participant), log)
}

func (c *serveCmd) runOnOne(ctx context.Context, coordinator shop.Coordinator, log *slog.Logger) (err error) {
	address := partOf(c.DB[0], "merchant")
	if err := c.checkMode(ctx, address); err != nil {
		return err
	}
	if err := checkFormats(ctx, c.Schema, address); err != nil {
		return err
	}
	b, _, err := database(ctx, address, barrier.Options{Schema: c.Schema})
	if err != nil {
		return err
	}
	kit := branch.New(b, branch.Options{Log: log})
	defer func() { kit.Close(); err = errors.Join(err, b.DB().Close()) }()
	service, err := shop.New(ctx, c.Participant, kit, coordinator, log)
	if err != nil {
		return err
	}
	defer runInBackground(ctx, func(ctx context.Context) { cleanBarriers(ctx, &c.Upstream, c.Clean, log, b) })()
	return c.serveShop(ctx, service, log)
}

// runOnSeveral needs no checkMode: the databases are refused unless they were empty when they were first listed together.
func (c *serveCmd) runOnSeveral(ctx context.Context, coordinator shop.Coordinator, log *slog.Logger) (err error) {
	options := branch.ShardOptions[*shop.Service]{Barrier: barrier.Options{Schema: c.Schema, GidTime: gidTime}, Options: branch.Options{Log: log}}
	for _, db := range c.DB {
		options.Databases = append(options.Databases, partOf(db, "merchant"))
	}
	service, shards, err := shop.OpenSharded(ctx, c.Participant, coordinator, options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, shards.Close()) }()
	defer runInBackground(ctx, func(ctx context.Context) {
		withShards(ctx, shards, func(database *shop.Service) { cleanBarriers(ctx, &c.Upstream, c.Clean, log, database.Barrier()) })
	})()
	return c.serveShop(ctx, service, log)
}

func (c *serveCmd) serveShop(ctx context.Context, service *shop.Service, log *slog.Logger) error {
	service.TargetLatency = c.TargetLatency
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	defer runInBackground(ctx, func(ctx context.Context) { service.Settle(ctx, time.Second) })()
	return c.serve(ctx, l, service.Handler(), log)
}

func runInBackground(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	return func() { cancel(); wg.Wait() }
}

// warnIfRegional warns if a single-region payment service uses a coordinator that has regions.
func warnIfRegional(ctx context.Context, coordinator *client.Client, log *slog.Logger) {
	for {
		// Only a coordinator with regions has a registry in which to miss the empty name.
		_, err := coordinator.Read(ctx, &client.ReadRequest{})
		if status.Code(err) == codes.NotFound {
			log.Warn("this payment service is not replicated: an instance with its own database in another region would charge the same order again; use --replicated (docs/payments.md)")
		}
		if !client.Retryable(err) {
			return
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
	}
}
