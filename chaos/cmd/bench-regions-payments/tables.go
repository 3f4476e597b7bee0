package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file measures a sidecar file with the key tables, under --survive region.

const (
	creditsInTables = `
name: wallets
tables:
  credits: {id: id, columns: {free: {min: 0}, held: {min: 0}, spent: {}}}
branches:
  open: {rows: [{table: credits, id: payload.user, insert: {free: payload.amount}}]}
  transfer:
    rows:
      - {table: credits, id: payload.from, try: {free: -payload.amount, held: payload.amount}, confirm: {held: -payload.amount, spent: payload.amount}}
      - {table: credits, id: payload.to, confirm: {free: payload.amount}}
`
	ordersInTables = `
name: shop
tables:
  customers: {id: id, columns: {email: {type: text}}, unique: [email]}
  wallets: {id: id, columns: {balance: {min: 0}}}
  orders: {id: id, columns: {customer: {type: number}, total: {type: number}}, references: {customer: customers}}
  items: {id: [order_id, line], columns: {qty: {type: number}}, references: {order_id: orders}}
branches:
  deposit: {rows: [{table: wallets, id: payload.id, confirm: {balance: payload.amount}}]}
`
	ordersSchema = `DROP TABLE IF EXISTS items, orders, wallets, customers;
CREATE TABLE customers (id bigint PRIMARY KEY, email text NOT NULL UNIQUE);
CREATE TABLE wallets (id bigint PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0));
CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint NOT NULL REFERENCES customers, total bigint NOT NULL);
CREATE TABLE items (order_id bigint REFERENCES orders, line bigint, qty bigint NOT NULL, PRIMARY KEY (order_id, line))`
	// ordersRows inserts rowsPerCustomer rows for each of some customers.
	ordersRows = `INSERT INTO customers SELECT n, 'customer' || n || '@example.com' FROM generate_series(1, %[1]d) n;
INSERT INTO wallets SELECT n, n FROM generate_series(1, %[1]d) n;
INSERT INTO orders SELECT n, n, 30 FROM generate_series(1, %[1]d) n;
INSERT INTO items SELECT n, line, 2 FROM generate_series(1, %[1]d) n, generate_series(1, 2) line;
ANALYZE`
	rowsPerCustomer  = 5
	adoptionAttempts = 3
	ordersDigest     = `SELECT md5(string_agg(r, ' ' ORDER BY r)) FROM (SELECT t::text r FROM customers t UNION ALL SELECT t::text FROM wallets t
UNION ALL SELECT t::text FROM orders t UNION ALL SELECT t::text FROM items t) every_row`
)

// withSurvivingSidecar runs f on a new deployment of a sidecar's file.
func (b *benchmark) withSurvivingSidecar(ctx context.Context, config string, f func(*proc.Deployment) error) error {
	return b.withSidecarFile(config, func(service proc.Service) error {
		topology := &proc.Compact{Postgres: b.postgres, Service: service, ThreeArbiters: true, Survive: true}
		args := service.Args
		topology.Service.Args = func(listen, db, coordinator string) []string {
			return append(args(listen, db, coordinator), "--coordinator", coordinator, "--participant", service.Name)
		}
		return b.withTopology(ctx, b.Bin, topology, func(d *proc.Deployment) error {
			if err := d.AwaitProtection(ctx); err != nil {
				return err
			}
			return f(d)
		})
	})
}

func (b *benchmark) tables(ctx context.Context) error {
	kinds := []string{"a file with one table", "a file with tables"}
	files := map[string]string{kinds[0]: plansInFile, kinds[1]: creditsInTables}
	windows := map[string]bench.Window{}
	for _, kind := range slices.Repeat(kinds, b.Rounds) {
		err := b.withSurvivingSidecar(ctx, files[kind], func(d *proc.Deployment) error {
			c := newCredits(participantURLs(d), b.Buyers)
			if kind == kinds[1] {
				c.databases = []string{d.Regions[0].DB, d.Regions[1].DB}
			}
			w, err := b.measureCredits(ctx, d, c, sidecarOpening)
			fmt.Printf("%s: %s\n", kind, w)
			windows[kind] = windows[kind].Add(w)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	b.targets.AtLeast("transfers on "+kinds[1]+", against "+kinds[0], "%.2f", windows[kinds[1]].PerSecond()/windows[kinds[0]].PerSecond(), 0.9)
	return nil
}

// rows measures an adoption in east, and then the recovery of west's empty database.
func (b *benchmark) rows(ctx context.Context) error {
	return b.withSurvivingSidecar(ctx, ordersInTables, func(d *proc.Deployment) error {
		east, west := d.Regions[0], d.Regions[1]
		customers := b.Rows / rowsPerCustomer
		if err := errors.Join(runSQL(ctx, west.DB, ordersSchema), runSQL(ctx, east.DB, ordersSchema+";\n"+fmt.Sprintf(ordersRows, customers))); err != nil {
			return err
		}
		for _, r := range d.Regions { // A start reads the constraints at once.
			r.Wallet.Kill()
			if err := r.Wallet.Start(ctx); err != nil {
				return err
			}
		}
		for _, step := range []struct {
			name   string
			target float64
			run    func(context.Context, *proc.Deployment) (began time.Time, _ error)
		}{{"adopted", 500, adoptRows}, {"recovered", 1000, recoverWest}} {
			began, err := step.run(ctx, d)
			if err == nil {
				err = awaitEqualRows(ctx, east.DB, west.DB)
			}
			if err != nil {
				return fmt.Errorf("the rows were not %s: %w", step.name, err)
			}
			b.targets.AtLeast("rows "+step.name+" per second, until the tables are equal", "%.0f", float64(customers*rowsPerCustomer)/time.Since(began).Seconds(), step.target)
			peak, err := memoryMB(peakSize, []int{east.Wallet.PID(), west.Wallet.PID(), east.Coordinators[0].PID(), west.Coordinators[0].PID()})
			if err != nil {
				return err
			}
			b.targets.AtMost("peak MB of a sidecar or a coordinator", "%.0f", peak, 512)
		}
		return nil
	})
}

func adoptRows(ctx context.Context, d *proc.Deployment) (time.Time, error) {
	if err := d.AwaitProtection(ctx); err != nil {
		return time.Time{}, err
	}
	began := time.Now()
	for attempt := 1; ; attempt++ { // The manual says to repeat the request after a 503. The time includes every attempt.
		response, err := bench.HTTP{Client: http.DefaultClient}.Send(ctx, http.MethodPost, participantURLs(d)[0]+"/adoption", "", "")
		if err != nil || response.Status == http.StatusOK {
			return began, err
		}
		if response.Status != http.StatusServiceUnavailable || attempt == adoptionAttempts {
			return began, fmt.Errorf("POST /adoption: %s", response)
		}
		fmt.Printf("POST /adoption is repeated: %s\n", response)
	}
}

// recoverWest counts from the start of west's processes.
func recoverWest(ctx context.Context, d *proc.Deployment) (time.Time, error) {
	const patience = 30 * time.Minute
	west := d.Regions[1]
	west.Coordinators[0].Kill()
	west.Wallet.Kill()
	if _, err := d.AwaitSurvival(ctx, patience, func(s proc.Survival) bool { return !s.IsCurrent(west.Name) && s.ServesAllSlots() }); err != nil {
		return time.Time{}, err
	}
	const erase = `DO $$ DECLARE s name; BEGIN FOR s IN SELECT nspname FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema)' LOOP
		EXECUTE format('DROP SCHEMA %I CASCADE', s); END LOOP; END $$`
	if err := runSQL(ctx, west.DB, erase+";\nCREATE SCHEMA public;\n"+ordersSchema); err != nil {
		return time.Time{}, err
	}
	began := time.Now()
	if err := errors.Join(west.Wallet.Launch(), west.Coordinators[0].Launch()); err != nil {
		return began, err
	}
	_, err := d.AwaitSurvival(ctx, patience, func(s proc.Survival) bool { return s.IsCurrent(west.Name) })
	return began, err
}

func withDB(ctx context.Context, address string, use func(*sql.DB) error) error {
	db, _, err := sqldb.Open(ctx, address)
	if err != nil {
		return err
	}
	return errors.Join(use(db), db.Close())
}

// runSQL takes statements that end with a semicolon and a line break.
func runSQL(ctx context.Context, address, script string) error {
	return withDB(ctx, address, func(db *sql.DB) error {
		for statement := range strings.SplitSeq(script, ";\n") {
			if _, err := db.ExecContext(ctx, statement); err != nil {
				return fmt.Errorf("%.40s: %w", statement, err)
			}
		}
		return nil
	})
}

func selectText(ctx context.Context, address, query string) (string, error) {
	var text sql.NullString
	err := withDB(ctx, address, func(db *sql.DB) error { return db.QueryRowContext(ctx, query).Scan(&text) })
	return text.String, err
}

// awaitText fails if a query's result is wrong, and has not changed for a minute.
func awaitText(ctx context.Context, address, query, want string, pause time.Duration) error {
	previous := ""
	for changed := time.Now(); time.Since(changed) < time.Minute; {
		got, err := selectText(ctx, address, query)
		if err != nil || got == want {
			return err
		}
		if got != previous {
			previous, changed = got, time.Now()
		}
		if err := bench.Sleep(ctx, pause); err != nil {
			return err
		}
	}
	return fmt.Errorf("a region has %.200q, and not %.200q", previous, want)
}

func awaitEqualRows(ctx context.Context, source, copied string) error {
	want, err := selectText(ctx, source, ordersDigest)
	if err != nil {
		return err
	}
	return awaitText(ctx, copied, ordersDigest, want, 2*time.Second)
}
