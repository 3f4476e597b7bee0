package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"io"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/merchant"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/points"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

type migrateCmd struct {
	Tables    string     `arg:"" enum:"barrier,wallet,serve,replicated,gateway,payments" help:"The service whose tables to create: payments, barrier (for your own participant), wallet, gateway, serve, or replicated (for serve --replicated)."`
	DB        []string   `name:"db" sep:"none" required:"" env:"LOCKSTEP_PARTICIPANTS_DB" help:"Database, with a user who may create tables: postgres://…, mysql://… or sqlite:FILE. Repeat it for a participant with several databases."`
	DBFile    dbFileFlag `embed:""`
	Schema    string     `name:"barrier-schema" placeholder:"NAME" help:"Schema of the barrier's tables. Use the same value as for the service."`
	GrantsFor string     `help:"Print only the SQL that lets this database user run the service. Without it, the grants follow the result and name the user app." placeholder:"USER"`

	GatewayDB     string            `name:"gateway-db" env:"LOCKSTEP_GATEWAY_DB" placeholder:"URL" help:"For payments: the service's --gateway-db, if it has one."`
	GatewayDBFile gatewayDBFileFlag `embed:""`
	GatewaySchema string            `name:"gateway-barrier-schema" placeholder:"NAME" help:"For payments: the service's --gateway-barrier-schema, if it has one."`
}

// Run creates or upgrades the tables.
func (c *migrateCmd) Run(ctx context.Context, log *slog.Logger, out io.Writer) error {
	migrate := c.migrateOne
	if c.Tables == "payments" {
		migrate = c.migratePayments
	} else if len(c.DB) != 1 {
		migrate = c.migrateShards
	}
	if err := migrate(ctx, log); err != nil {
		return err
	}
	grants, err := c.grants(ctx, cmp.Or(c.GrantsFor, "app"))
	if err != nil {
		return err
	}
	if c.GrantsFor == "" {
		grants = "the tables are up to date\n" + grants
	}
	_, err = io.WriteString(out, grants)
	return err
}

func (c *migrateCmd) migratePayments(ctx context.Context, log *slog.Logger) error {
	flags := &paymentsCmd{DB: c.DB, Schema: c.Schema, GatewayDB: c.GatewayDB, GatewaySchema: c.GatewaySchema}
	set := &assembly{log: log}
	service, err := flags.open(ctx, set, payments.Config{Log: log})
	if err == nil {
		err = service.CheckTables()
	}
	return errors.Join(err, set.close())
}

func (c *migrateCmd) migrateOne(ctx context.Context, log *slog.Logger) (err error) {
	if err := checkFormats(ctx, c.Schema, c.DB[0]); err != nil {
		return err
	}
	migrations := map[string][]func(context.Context, *sql.DB, sqldb.Dialect) error{
		"wallet": {migrateLedger},
		"serve":  {migrateLedger, merchant.Migrate, points.Migrate, inventory.Migrate, payment.Migrate},
	}
	b, _, err := database(ctx, c.DB[0], barrier.Options{Schema: c.Schema}, migrations[c.Tables]...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.DB().Close()) }()
	kit := branch.New(b, branch.Options{Log: log})
	defer kit.Close()
	switch c.Tables {
	case "replicated":
		_, err = balance.New(ctx, payments.BalancesOnly(), "payments", kit, nil, log)
	case "gateway":
		_, err = payments.OpenGatewayOnly(ctx, payments.Config{Log: log}, kit)
	}
	return err
}

func migrateLedger(ctx context.Context, db *sql.DB, d sqldb.Dialect) error {
	if err := ledger.Migrate(ctx, db, d.Dialect, ledger.Options{}); err != nil {
		return err
	}
	return ledger.InstallTriggers(ctx, db, d.Dialect, ledger.Options{})
}

// migrateShards creates or upgrades the tables in every database.
func (c *migrateCmd) migrateShards(ctx context.Context, log *slog.Logger) (err error) {
	if c.Tables != "wallet" && c.Tables != "replicated" && c.Tables != "barrier" {
		return errors.New("only wallet, replicated and barrier support several databases; nothing was changed")
	}
	shards, err := branch.OpenShards(ctx, branch.ShardOptions[struct{}]{
		Databases: c.DB, Account: func([]byte) string { return "" }, Barrier: barrier.Options{Schema: c.Schema}, Options: branch.Options{Log: log},
		Setup: func(ctx context.Context, p *branch.Participant) (none struct{}, err error) {
			switch c.Tables {
			case "replicated":
				_, err = balance.New(ctx, payments.BalancesOnly(), "payments", p, nil, log)
			case "wallet":
				err = migrateLedger(ctx, p.Barrier().DB(), sqldb.Dialect{Dialect: p.Barrier().Dialect()})
			}
			return none, err
		},
	})
	if err != nil {
		return err
	}
	for i := range shards.Count() {
		_, unavailable := shards.At(i)
		err = errors.Join(err, unavailable)
	}
	return errors.Join(err, shards.Close())
}
