package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/delay"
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
func checkMode(ctx context.Context, replicated bool, address string) (err error) {
	table, problem := balance.Table, "the database belongs to a replicated payment service; add --replicated"
	if replicated {
		table, problem = "payment", "the database belongs to a single-region payment service; --replicated requires a new database, and so does payments; see lockstep-participants import"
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
	set := &assembly{upstream: &c.Upstream, clean: c.Clean, log: log}
	defer func() { err = errors.Join(err, set.close()) }()
	if err := set.dial(c.Coordinator); err != nil {
		return err
	}
	service, err := set.openBalances(ctx, payments.BalancesOnly(), c.Participant, c.Schema, c.DB)
	if err != nil {
		return explainJoined(err)
	}
	service.TargetLatency = c.TargetLatency
	l, err := net.Listen("tcp", c.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	set.run(ctx, func(ctx context.Context) { service.Settle(ctx, time.Second) })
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
		if !delay.Wait(ctx, time.Second) {
			return
		}
	}
}
