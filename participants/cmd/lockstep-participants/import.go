package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"reflect"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

type importCmd struct {
	DB          string `name:"db" help:"The single-region service's --db. Stop that service first." env:"LOCKSTEP_IMPORT_DB" placeholder:"URL"`
	DBBuyer     string `name:"db-buyer" help:"The single-region service's --db-buyer." placeholder:"URL"`
	DBMerchant  string `name:"db-merchant" help:"The single-region service's --db-merchant." placeholder:"URL"`
	Coordinator string `help:"gRPC address of a coordinator of the payment service." default:"127.0.0.1:36790"`
	Participant string `help:"The payment service's --participant." default:"payments"`
	DryRun      bool   `help:"Check the source and look for conflicts, but write nothing."`

	Upstream coordinatorFlags `embed:""`
}

// Validate requires a source.
func (c *importCmd) Validate() error {
	if c.DB == "" && (c.DBBuyer == "" || c.DBMerchant == "") {
		return errors.New("no database: give --db, or --db-buyer and --db-merchant")
	}
	return c.Upstream.validate(c.Coordinator, nil)
}

// Run goes through the source twice, so that a conflict is found before anything is written.
func (c *importCmd) Run(ctx context.Context, log *slog.Logger, out io.Writer) (err error) {
	set := &assembly{upstream: &c.Upstream, log: log}
	defer func() { err = errors.Join(err, set.close()) }()
	if err := c.Upstream.load(log); err != nil {
		return err
	}
	from, err := c.openSource(ctx, set)
	if err := errors.Join(err, set.dial(c.Coordinator)); err != nil {
		return fmt.Errorf("nothing was imported: %w", err)
	}
	into := &balance.Importer{Participant: c.Participant, Coordinator: set.coordinator, DryRun: true}
	orders, err := from.copy(ctx, into)
	if err != nil {
		return fmt.Errorf("nothing was imported: %w", err)
	}
	what := fmt.Sprintf("%d orders, %d buyers, %d merchants and %d articles", orders, len(from.state.Buyer.Accounts), len(from.state.Merchant.Accounts), len(from.state.Inventory.Articles))
	if c.DryRun {
		_, err = fmt.Fprintf(out, "%s can be imported\n", what)
		return err
	}
	into = &balance.Importer{Participant: c.Participant, Coordinator: set.coordinator}
	if _, err := from.copy(ctx, into); err != nil {
		return fmt.Errorf("the import is incomplete; keep clients away, and repeat it: %w", err)
	}
	_, err = fmt.Fprintf(out, "imported and verified %s; %d records were written and %d were already there\n", what, into.Written, into.Present)
	return err
}

// importSource is a stopped single-region service.
type importSource struct {
	*service
	state           state
	keys, reversals map[string][]string
}

func (c *importCmd) openSource(ctx context.Context, set *assembly) (_ *importSource, err error) {
	old := serveCmd{DB: []string{c.DB}}
	where := settings{buyer: old.address(c.DBBuyer, "buyer"), merchant: old.address(c.DBMerchant, "merchant"), log: set.log}
	for _, address := range []string{where.buyer, where.merchant} {
		if file, ok := strings.CutPrefix(address, "sqlite:"); ok {
			if _, err := os.Stat(file); err != nil {
				return nil, err
			}
		}
	}
	if err := checkMode(ctx, false, where.merchant); err != nil {
		return nil, fmt.Errorf("the source must be a single-region service's database: %w", err)
	}
	from := &importSource{}
	if from.service, err = open(ctx, where); err != nil {
		return nil, err
	}
	set.onClose(from.Close)
	from.pay(nil, "")
	switch from.state, err = from.read(ctx); {
	case err != nil:
		return nil, err
	case len(from.state.Buyer.Accounts)+len(from.state.Merchant.Accounts) == 0:
		return nil, errors.New("the source has no buyers or merchants")
	case !from.state.Settled:
		return nil, fmt.Errorf("the source has %d open holds or reservations; run its service until they have ended", from.state.Open)
	case len(from.state.Faults) > 0:
		return nil, fmt.Errorf("the source's books do not balance: %s", strings.Join(from.state.Faults, "; "))
	}
	if from.keys, err = from.pairs(ctx, "SELECT gid, idempotency_key FROM payment_key_attempt"); err != nil {
		return nil, err
	}
	from.reversals, err = from.pairs(ctx, "SELECT payment, reversal_no FROM payment_reversal")
	return from, err
}

func (from *importSource) pairs(ctx context.Context, query string) (map[string][]string, error) {
	all := map[string][]string{}
	return all, sqlrows.Each(ctx, from.merchant.DB(), query, nil, func(rows *sql.Rows) error {
		var key, value string
		err := rows.Scan(&key, &value)
		all[key] = append(all[key], value)
		return err
	})
}

func (from *importSource) copy(ctx context.Context, into *balance.Importer) (orders int, err error) {
	if orders, err = from.copyOrders(ctx, into); err != nil {
		return 0, err
	}
	if err := from.copyBuyers(ctx, into); err != nil {
		return 0, err
	}
	for _, a := range from.state.Inventory.Articles {
		if err := into.AddAccount(ctx, balance.OpenedAccount{Kind: "article", ID: a.SKU, Available: a.Free, Sold: a.Sold}); err != nil {
			return 0, err
		}
	}
	if err := into.Flush(ctx); err != nil {
		return 0, err
	}
	if now, err := from.read(ctx); err != nil || !reflect.DeepEqual(now, from.state) {
		return 0, cmp.Or(err, errors.New("the source has changed; stop its service"))
	}
	for _, m := range from.state.Merchant.Accounts {
		if err := into.AddAccount(ctx, balance.OpenedAccount{Kind: "merchant", ID: m.ID, Currency: m.Currency, Available: m.Posted - m.Refunded}); err != nil {
			return 0, err
		}
	}
	return orders, into.Flush(ctx)
}

func (from *importSource) copyBuyers(ctx context.Context, into *balance.Importer) error {
	points := map[string]int64{}
	for _, a := range from.state.Points.Accounts {
		points[a.ID] = a.Points
	}
	for _, b := range from.state.Buyer.Accounts {
		stored, err := from.buyers.Balance(ctx, from.buyer.DB(), b.ID)
		if err != nil {
			return fmt.Errorf("read buyer %q: %w", b.ID, err)
		}
		buyer := balance.OpenedAccount{Kind: "buyer", ID: b.ID, Currency: b.Currency, Status: string(stored.State), Available: b.Balance, Points: points[b.ID]}
		if err := into.AddAccount(ctx, buyer); err != nil {
			return err
		}
	}
	return nil
}

func (from *importSource) copyOrders(ctx context.Context, into *balance.Importer) (orders int, _ error) {
	for filter := (payment.Filter{Limit: 5000}); ; {
		page, err := from.payments.List(ctx, filter)
		if err != nil || len(page) == 0 {
			return orders, err
		}
		for _, p := range page {
			order, err := from.order(ctx, p)
			if err != nil {
				return 0, fmt.Errorf("read %s: %w", p.ID, err)
			}
			if err := into.AddOrder(ctx, order); err != nil {
				return 0, err
			}
			filter.After = p.ID
		}
		orders += len(page)
		from.log.Info("orders so far", "count", orders, "checking_only", into.DryRun)
	}
}

func (from *importSource) order(ctx context.Context, p *payment.Payment) (order balance.OldOrder, err error) {
	order = balance.OldOrder{Payment: p, Keys: from.keys, ReversalNo: cmp.Or(from.reversals[p.ID]...)}
	if p.Refusals, err = from.payments.Refusals(ctx, p.ID); err != nil {
		return order, err
	}
	order.Refunds, err = from.payments.Refunds(ctx, p.ID)
	if err == nil && p.Order != "" && p.State == payment.Paid {
		order.Reservation, err = from.payments.Order(ctx, p.Order)
	}
	return order, err
}
