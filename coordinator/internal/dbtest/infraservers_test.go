//go:build servers && infra

package dbtest

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
)

// grantData runs the grants that lockstep-participants migrate prints.
func (d database) grantData() {
	if d.scheme == "mysql" {
		return // granted per database in startMySQL
	}
	d.sql("GRANT USAGE ON SCHEMA public, dtm_barrier TO app",
		"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public, dtm_barrier TO app",
		"GRANT USAGE ON ALL SEQUENCES IN SCHEMA public, dtm_barrier TO app")
}

func (d database) makeReadOnly() {
	if d.scheme == "mysql" {
		d.sql("SET GLOBAL super_read_only = ON")
	} else {
		d.sql("ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
	}
}

func startPostgres(t *testing.T) database {
	return startPostgresFrom(t, testtools.Conda(t, "postgresql=18"))
}

func startStandby(t *testing.T, primary database) database {
	return startStandbyFrom(t, testtools.Conda(t, "postgresql=18"), primary)
}

// startPgBouncer resets the server session after every transaction, so that no session setting can work by luck.
func startPgBouncer(t *testing.T) database {
	d, addr, dir := startPostgres(t), freeAddr(t), t.TempDir()
	root := testtools.Debian(t, "pgbouncer", "libc-ares2", "libevent-2.1-7")
	libraries, err := filepath.Glob(root + "/usr/lib/*-linux-gnu")
	must(t, err)
	must(t, os.WriteFile(dir+"/users", []byte("\"postgres\" \"\"\n\"owner\" \"\"\n\"app\" \"\"\n"), 0o600))
	must(t, os.WriteFile(dir+"/ini", fmt.Appendf(nil, "[databases]\n* = host=127.0.0.1 port=%s\n[pgbouncer]\nlisten_addr=127.0.0.1\nlisten_port=%s\n"+
		"pool_mode=transaction\nserver_reset_query_always=1\nauth_type=trust\nauth_file=%s/users\nunix_socket_dir=\n", portOf(d.addr), portOf(addr), dir), 0o600))
	start(t, addr, unprivileged("env", "LD_LIBRARY_PATH="+strings.Join(libraries, ":"), root+"/usr/sbin/pgbouncer", dir+"/ini")...)
	d.addr = addr
	return d
}

func startMySQL(t *testing.T) database {
	dir, addr := t.TempDir(), freeAddr(t)
	mysqld := unprivileged(testtools.Conda(t, "mysql-server=8.4")+"/mysqld", "--no-defaults", "--datadir="+dir+"/data", "--tmpdir="+dir)
	run(t, 0, append(mysqld, "--initialize-insecure")...)
	start(t, addr, append(mysqld, "--socket=socket", "--port="+portOf(addr), "--bind-address=127.0.0.1", "--loose-mysqlx=OFF")...)
	runSQL(t, "mysql://root@"+addr+"/mysql", "CREATE DATABASE pay", "CREATE USER owner, app", "GRANT ALL ON pay.* TO owner", "GRANT ALL ON dtm_barrier.* TO owner",
		"GRANT SELECT, INSERT, UPDATE, DELETE ON pay.* TO app", "GRANT SELECT, INSERT, UPDATE, DELETE ON dtm_barrier.* TO app")
	return database{t, "mysql", addr, "root"}
}

// endpoint stands for a DNS name: new connections go to the current target, and open ones stay where they are.
func endpoint(t *testing.T, first database) (front database, pointAt func(database)) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { must(t, listener.Close()) })
	var target atomic.Value
	target.Store(first.addr)
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // either side may hang up
		_ = to.Close()
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", target.Load().(string))
			if err != nil {
				t.Error(err, client.Close())
				return
			}
			go pipe(client, server)
			go pipe(server, client)
		}
	}()
	first.addr = listener.Addr().String()
	return first, func(d database) { target.Store(d.addr) }
}
