//go:build servers

package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
)

// newDatabase creates a database and a user without privileges. It returns their name, the administrator's URL and the user's.
func newDatabase(t *testing.T, variable string) (name, admin, user string) {
	base := os.Getenv(variable)
	if base == "" {
		t.Fatal(variable, "is not set; run make test-servers")
	}
	name = "b" + strings.ToLower(rand.Text())
	password := " IDENTIFIED BY "
	if strings.HasPrefix(base, postgres) {
		password = " PASSWORD "
	}
	prepared(t, base, "CREATE DATABASE "+name, "CREATE USER "+name+password+"'"+name+"'")
	t.Cleanup(func() { prepared(t, base, "DROP DATABASE "+name, "DROP USER "+name) })
	address, err := url.Parse(base)
	must(t, err)
	address.Path = "/" + name
	admin = address.String()
	address.User = url.UserPassword(name, name)
	return name, admin, address.String()
}

func checkLoads(t *testing.T, target *database, dump File, path, want string) {
	t.Helper()
	must(t, target.checkTarget(t.Context(), dump, path))
	must(t, target.load(t.Context(), dump, path))
	var got string
	must(t, target.queryRow(t.Context(), "SELECT v FROM t", &got))
	if got != want {
		t.Errorf("restored %q, want %q", got, want)
	}
}

func TestPostgresIsCheckedBeforeItIsWritten(t *testing.T) {
	ctx, path, dump := t.Context(), filepath.Join(t.TempDir(), "dump"), File{Engine: postgres}
	name, admin, user := newDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL")
	prepared(t, admin, "CREATE EXTENSION pg_stat_statements; CREATE TABLE t (id serial, v text); INSERT INTO t (v) VALUES ('kept'); GRANT SELECT ON t TO "+name)
	source := prepared(t, user+"&default_query_exec_mode=exec&statement_timeout=60000&sslpassword=passphrase")
	if strings.Contains(source.libpqURL(), "passphrase") {
		t.Error("the passphrase is on the command line")
	}
	err := source.dump(ctx, path, &dump)
	wantError(t, err, "ALL SEQUENCES")
	_, grants, _ := strings.Cut(err.Error(), "owner: ")
	prepared(t, admin, grants)
	must(t, source.dump(ctx, path, &dump))
	if !slices.Equal(dump.Extensions, []string{"pg_stat_statements"}) || dump.ClientMajor == 0 {
		t.Errorf("the manifest has %+v", dump)
	}

	name, admin, user = newDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL")
	target := prepared(t, user)
	wantError(t, target.checkTarget(ctx, File{Engine: postgres, ClientMajor: 99}, path), "needs PostgreSQL 99")
	wantError(t, target.checkTarget(ctx, dump, path), "pg_stat_statements")
	prepared(t, admin, "CREATE EXTENSION pg_stat_statements; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	wantError(t, target.checkTarget(ctx, dump, path), "permission denied for schema")
	prepared(t, admin, "GRANT CREATE ON SCHEMA public TO "+name)
	must(t, target.checkTarget(ctx, File{Engine: postgres}, path)) // an older release's manifest
	checkLoads(t, target, dump, path, "kept")

	tools := t.TempDir()
	must(t, os.WriteFile(filepath.Join(tools, "pg_dump"), []byte("#!/bin/sh\necho 'pg_dump (PostgreSQL) 99.1'\n"), 0o700))
	t.Setenv("PATH", tools)
	defer func(dirs []string) { postgresDirs = dirs }(postgresDirs)
	postgresDirs = nil
	wantError(t, source.dump(ctx, path, &dump), "pg_dump is version 99")
}

func TestMySQLIsCheckedBeforeItIsWritten(t *testing.T) {
	if testing.Short() {
		t.Skip("installs mariadb-dump")
	}
	t.Setenv("PATH", os.Getenv("PATH")+":"+filepath.Join(testtools.Debian(t, "mariadb-client"), "usr", "bin"))
	ctx, path, dump := t.Context(), filepath.Join(t.TempDir(), "dump"), File{Engine: mysql}
	const value = "\n/*!50003 CREATE*/ /*!50017 DEFINER=x*/ COLLATE=not_one"
	_, admin, _ := newDatabase(t, "LOCKSTEP_TEST_MYSQL_URL")
	source := prepared(t, admin, "CREATE TABLE t (v text) COLLATE utf8mb4_bin", "INSERT INTO t VALUES ('"+value+"')",
		"CREATE TRIGGER keep BEFORE INSERT ON t FOR EACH ROW SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'protected'")
	must(t, source.dump(ctx, path, &dump))

	name, admin, user := newDatabase(t, "LOCKSTEP_TEST_MYSQL_URL")
	target := prepared(t, user)
	prepared(t, admin, "GRANT SELECT ON "+name+".* TO "+name)
	for _, privilege := range []string{"CREATE", "INSERT", "ALTER", "TRIGGER"} {
		wantError(t, target.checkTarget(ctx, dump, path), "needs "+privilege)
		prepared(t, admin, "GRANT "+privilege+" ON "+name+".* TO "+name)
	}
	content, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path+".newer", bytes.ReplaceAll(content, []byte("utf8mb4_bin"), []byte("utf8mb4_9900_bin")), 0o600))
	wantError(t, target.checkTarget(ctx, dump, path+".newer"), "needs the collation utf8mb4_9900_bin")
	checkLoads(t, target, dump, path, value)
	wantError(t, target.exec(ctx, "INSERT INTO t VALUES ('')"), "protected")
}

func TestPostgresIsDumpedFromACopy(t *testing.T) {
	ctx, path, dump := t.Context(), filepath.Join(t.TempDir(), "dump"), File{Engine: postgres}
	server, err := proc.OpenServer(ctx, os.Getenv("LOCKSTEP_TEST_DEVCTL"), postgres, false) // The shared one has every other test's data.
	if server != nil {
		defer func() { must(t, server.Close()) }()
	}
	must(t, err)
	prepared(t, server.URL, "CREATE USER reader PASSWORD 'secret'; CREATE TABLE t (v text); INSERT INTO t VALUES ('first'); GRANT SELECT ON t TO reader")
	address, err := url.Parse(server.URL)
	must(t, err)
	address.User = url.UserPassword("reader", "secret")
	source, warnings := prepared(t, address.String()), []string(nil)
	source.warn = func(text string) { warnings = append(warnings, text) }
	check := func(want string) {
		t.Helper()
		_, admin, _ := newDatabase(t, "LOCKSTEP_TEST_POSTGRES_URL")
		checkLoads(t, prepared(t, admin), dump, path, want)
	}

	source.method = Copy
	wantError(t, source.dump(ctx, path, &dump), "needs the REPLICATION attribute")
	source.method = Auto
	must(t, source.dump(ctx, path, &dump))
	check("first")

	// A direct dump would now wait for the lock. The copy has rolled its transaction back.
	admin := prepared(t, server.URL, "ALTER USER reader REPLICATION; UPDATE t SET v = 'second'")
	must(t, admin.with(func(db *sql.DB) error {
		tx, err := db.BeginTx(ctx, nil)
		must(t, err)
		_, err = tx.ExecContext(ctx, "LOCK TABLE t; UPDATE t SET v = 'uncommitted'")
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		return errors.Join(err, source.dump(limited, path, &dump), tx.Rollback())
	}))
	check("second")
	if len(warnings) != 1 || !strings.Contains(warnings[0], "dumped directly") {
		t.Errorf("the warnings are %q, want one for the first dump", warnings)
	}
}
