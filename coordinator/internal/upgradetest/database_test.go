//go:build servers

package upgradetest

import (
	"context"
	"crypto/rand"
	"errors"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// databases are the addresses of one deployment's SQL stores.
type databases struct {
	journal, recon string
	// participants is the value of --db. payments is the database within it that has the payment tables.
	participants, payments string
}

func sqliteDatabases(t *testing.T) databases {
	dir := t.TempDir()
	at := func(name string) string { return "sqlite:" + filepath.Join(dir, name) }
	return databases{journal: at("journal.db"), recon: at("recon.db"), participants: at(""), payments: at("merchant.db")}
}

// serverDatabases puts all stores in one new database on the server that the variable names.
func serverDatabases(t *testing.T, variable string) databases {
	t.Helper()
	server := requireEnv(t, variable)
	u, err := url.Parse(server)
	must(t, err)
	name := "upgrade_" + strings.ToLower(rand.Text())
	execSQL(t, server, "CREATE DATABASE "+name)
	drop := "DROP DATABASE " + name
	if u.Scheme == "postgres" {
		drop += " WITH (FORCE)"
	}
	t.Cleanup(func() { execSQL(t, server, drop) })
	u.Path = "/" + name
	return databases{u.String(), u.String(), u.String(), u.String()}
}

func execSQL(t *testing.T, address, statement string) {
	t.Helper()
	db, _, err := sqldb.Open(context.Background(), address) // also called from cleanups, after t.Context has ended
	must(t, err)
	_, err = db.Exec(statement)
	must(t, errors.Join(err, db.Close()))
}
