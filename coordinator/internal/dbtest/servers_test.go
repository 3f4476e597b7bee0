//go:build servers

package dbtest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(90 * time.Second); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func freeAddr(t *testing.T) string {
	addrs, err := local.FreeAddrs(1)
	must(t, err)
	return addrs[0]
}

func portOf(addr string) string { return addr[strings.LastIndex(addr, ":")+1:] }

// unprivileged runs a server that refuses root in a user namespace, where it can still read root's files.
func unprivileged(argv ...string) []string {
	if os.Geteuid() != 0 {
		return argv
	}
	return append([]string{"unshare", "--user", "--map-user=65534", "--map-group=65534"}, argv...)
}

// run returns the output of a command that must exit with the given code.
func run(t *testing.T, code int, argv ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code {
		t.Fatalf("%v: %v, want exit code %d\n%s", argv, err, code, out)
	}
	return string(out)
}

func start(t *testing.T, addr string, argv ...string) *local.Process {
	t.Helper()
	p, err := local.Start(local.Spec{Name: filepath.Base(argv[0]), Path: argv[0], Args: argv[1:], Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() {
		if err := p.Stop(); err != nil || t.Failed() {
			log := logOf(t, p)
			t.Logf("%v: %v\n%s", argv, err, log[max(0, len(log)-1500):])
		}
	})
	must(t, p.AwaitTCP(t.Context(), addr, 2*time.Minute))
	return p
}

func logOf(t *testing.T, p *local.Process) string {
	text, err := os.ReadFile(p.Log)
	must(t, err)
	return string(text)
}

// database is a server with a database named pay, a user owner who may create tables, and a user app who may not.
type database struct {
	t                       *testing.T
	scheme, addr, superuser string
}

func (d database) url(user string) string { return d.scheme + "://" + user + "@" + d.addr + "/pay" }

// sql runs statements as the superuser, and returns the first column of the last one's first row.
func (d database) sql(statements ...string) string {
	d.t.Helper()
	return runSQL(d.t, d.url(d.superuser), statements...)
}

func runSQL(t *testing.T, url string, statements ...string) (value string) {
	t.Helper()
	ctx := context.WithoutCancel(t.Context()) // It also runs during cleanup.
	db, _, err := sqldb.Open(ctx, url)
	eventually(t, url+" accepts connections", func() bool {
		if err != nil {
			db, _, err = sqldb.Open(ctx, url)
		}
		return err == nil
	})
	for _, statement := range statements {
		if strings.HasPrefix(statement, "SELECT") {
			err = db.QueryRowContext(ctx, statement).Scan(&value)
		} else {
			_, err = db.ExecContext(ctx, statement)
		}
		must(t, err)
	}
	must(t, db.Close())
	return value
}

// installedPostgres returns the directory of the programs that make test-servers uses.
func installedPostgres(t *testing.T) string {
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path) // PATH may link only some of the programs.
		must(t, err)
		return filepath.Dir(path)
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	if err != nil || len(found) == 0 {
		t.Fatal("PostgreSQL is not installed", err)
	}
	return found[len(found)-1]
}

func servePostgres(t *testing.T, bin string, create ...string) database {
	dir, addr := filepath.Join(t.TempDir(), "data"), freeAddr(t)
	run(t, 0, append(unprivileged(bin+"/"+create[0], "-D", dir, "-U", "postgres", "--no-sync"), create[1:]...)...)
	start(t, addr, unprivileged(bin+"/postgres", "-D", dir, "-h", "127.0.0.1", "-p", portOf(addr), "-k", "")...)
	return database{t, "postgres", addr, "postgres"}
}

func startPostgresFrom(t *testing.T, bin string) database {
	d := servePostgres(t, bin, "initdb", "-A", "trust", "-E", "UTF8")
	runSQL(t, "postgres://postgres@"+d.addr+"/postgres", "CREATE USER owner", "CREATE USER app", "CREATE DATABASE pay OWNER owner")
	return d
}

func startStandbyFrom(t *testing.T, bin string, primary database) database {
	d := servePostgres(t, bin, "pg_basebackup", "-R", "-c", "fast", "-h", "127.0.0.1", "-p", portOf(primary.addr))
	eventually(t, "the standby streams", func() bool {
		return d.sql("SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming'") == "1"
	})
	return d
}
