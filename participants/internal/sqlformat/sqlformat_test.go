//go:build servers

package sqlformat_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/participants/merchant"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/points"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
)

type database struct {
	*sql.DB
	dialect       sqldb.Dialect
	name, address string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, name, address string) database {
	t.Helper()
	db, dialect, err := sqldb.Open(t.Context(), address)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return database{db, dialect, name, address}
}

func (d database) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := d.Exec(statement)
		must(t, err)
	}
}

// onServers runs test in a new database on PostgreSQL and on MariaDB.
func onServers(t *testing.T, test func(*testing.T, database)) {
	for kind, variable := range map[string]string{"PostgreSQL": "LOCKSTEP_TEST_POSTGRES_URL", "MariaDB": "LOCKSTEP_TEST_MYSQL_URL"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			u, err := url.Parse(os.Getenv(variable))
			if err != nil || u.Host == "" {
				t.Fatalf("%s is not set: run the tests with make test-servers", variable)
			}
			server, name := connect(t, "", u.String()), "format_"+strings.ToLower(rand.Text()[:12])
			server.exec(t, "CREATE DATABASE "+name)
			t.Cleanup(func() { server.exec(t, "DROP DATABASE "+name) })
			u.Path = "/" + name
			test(t, connect(t, name, u.String()))
		})
	}
}

func onAll(t *testing.T, test func(*testing.T, database)) {
	t.Run("SQLite", func(t *testing.T) { test(t, connect(t, "test", "sqlite:"+filepath.Join(t.TempDir(), "test.db"))) })
	onServers(t, test)
}

func TestMigrationsCheckTheFormat(t *testing.T) {
	onAll(t, func(t *testing.T, d database) {
		schema := d.name + "."
		if d.dialect.Dialect == barrier.SQLite {
			schema = d.name + "_"
		}
		for _, c := range []struct {
			name, markers, table string
			migrate              func(context.Context, *sql.DB, sqldb.Dialect) error
		}{
			{"payment", "lockstep_format", "payment_key", payment.Migrate},
			{"merchant", "lockstep_format", "merchant_notice", merchant.Migrate},
			{"inventory", "lockstep_format", "inventory_order", inventory.Migrate},
			{"points", "lockstep_format", "points_entry", points.Migrate},
			{"barrier", schema + "lockstep_format", schema + "lockstep_released", func(ctx context.Context, db *sql.DB, dialect sqldb.Dialect) error {
				return barrier.MigrateSchema(ctx, db, dialect.Dialect, d.name)
			}},
		} {
			must(t, c.migrate(t.Context(), d.DB, d.dialect))
			d.exec(t, "DROP TABLE "+c.markers)
			must(t, c.migrate(t.Context(), d.DB, d.dialect))
			row := " WHERE name = '" + c.name + "'"
			var version int
			if err := d.QueryRow("SELECT version FROM " + c.markers + row).Scan(&version); err != nil || version != 1 {
				t.Errorf("%s: unmarked tables got version %d (%v), want 1", c.name, version, err)
			}

			d.exec(t, "DROP TABLE "+c.table)
			for marker, want := range map[string]error{"2": format.ErrNewer, "0": format.ErrMarker} {
				d.exec(t, "UPDATE "+c.markers+" SET version = "+marker+row)
				if err := c.migrate(t.Context(), d.DB, d.dialect); !errors.Is(err, want) {
					t.Errorf("%s, version %s: got %v, want %v", c.name, marker, err, want)
				}
			}
			d.exec(t, "CREATE TABLE "+c.table+" (n int)") // fails if a refused migration recreated the table
		}
	})
}

func TestLedgerFormat(t *testing.T) {
	onAll(t, func(t *testing.T, d database) {
		must(t, ledger.CheckFormat(t.Context(), d.DB, d.dialect.Dialect, ledger.Options{}))
		d.exec(t, "CREATE TABLE ledger_migration AS SELECT 99 AS version")
		for _, err := range []error{
			ledger.CheckFormat(t.Context(), d.DB, d.dialect.Dialect, ledger.Options{}),
			ledger.Migrate(t.Context(), d.DB, d.dialect.Dialect, ledger.Options{}),
		} {
			if !errors.Is(err, format.ErrNewer) {
				t.Errorf("got %v, want ErrNewer", err)
			}
		}
	})
}

func TestFormatTableOfAnotherShapeIsUnreadable(t *testing.T) {
	onAll(t, func(t *testing.T, d database) {
		d.exec(t, "CREATE TABLE lockstep_format (n int)")
		if err := d.dialect.CheckFormat(t.Context(), d.DB, format.Points); !errors.Is(err, format.ErrMarker) {
			t.Errorf("got %v, want ErrMarker", err)
		}
	})
}

func TestFormatIsMarkedConcurrently(t *testing.T) {
	onAll(t, func(t *testing.T, d database) {
		var group errgroup.Group
		for range 6 {
			group.Go(func() error { return d.dialect.MigrateFormat(t.Context(), d.DB, format.Points) })
		}
		must(t, group.Wait())
		var rows int
		if err := d.QueryRow("SELECT count(*) FROM lockstep_format").Scan(&rows); err != nil || rows != 1 {
			t.Errorf("%d markers (%v), want 1", rows, err)
		}
	})
}

func TestFormatCheckNeedsNoNewGrants(t *testing.T) {
	onServers(t, func(t *testing.T, admin database) {
		ctx, name := t.Context(), admin.name
		postgres := admin.dialect.Dialect == barrier.PostgreSQL
		create, drop := "CREATE USER "+name+" IDENTIFIED BY 'test'", "DROP USER "+name
		if postgres {
			create, drop = "CREATE USER "+name+" PASSWORD 'test'", "DROP OWNED BY "+name+"; "+drop
		}
		admin.exec(t, create, "CREATE TABLE data (n int)", "GRANT SELECT ON data TO "+name, "CREATE TABLE ledger_migration (version int)")
		t.Cleanup(func() { admin.exec(t, drop) })
		u, err := url.Parse(admin.address)
		must(t, err)
		u.User = url.UserPassword(name, "test")
		user := connect(t, name, u.String())

		must(t, user.dialect.MigrateFormat(ctx, user.DB, format.Points))
		must(t, ledger.CheckFormat(ctx, user.DB, user.dialect.Dialect, ledger.Options{}))
		must(t, admin.dialect.MigrateFormat(ctx, admin.DB, format.Points))
		must(t, user.dialect.MigrateFormat(ctx, user.DB, format.Points))

		admin.exec(t, "UPDATE lockstep_format SET version = 2")
		if !postgres {
			admin.exec(t, "GRANT SELECT ON lockstep_format TO "+name)
		}
		if err := user.dialect.CheckFormat(ctx, user.DB, format.Points); !errors.Is(err, format.ErrNewer) {
			t.Errorf("got %v, want ErrNewer", err)
		}
	})
}
