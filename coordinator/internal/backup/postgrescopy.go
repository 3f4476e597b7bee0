package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// This file dumps a physical copy of a PostgreSQL server instead of the server itself.
//
// pg_dump keeps a snapshot open, and the server keeps every row version since then. Each payment rewrites a few hot rows, so
// payments get slower for as long as the dump runs. pg_basebackup holds no snapshot. The copy has every transaction that had
// committed when its copying began, so the order of a backup's parts holds as it does for a direct dump.

// Method says how a PostgreSQL database is read.
type Method string

// The zero Method is Direct. Auto is Copy where that works, and otherwise Direct with a warning.
const (
	Direct Method = "direct"
	Copy   Method = "copy"
	Auto   Method = "auto"
)

// copySettings replace all of the server's own, so the copy archives nothing, replicates nothing and listens on no network.
const copySettings = `listen_addresses = ''
unix_socket_directories = '%s'
port = 5432
fsync = off
autovacuum = off
max_logical_replication_workers = 0
max_prepared_transactions = %s
max_locks_per_transaction = %s
`

// nobody runs the copy's server if this process is root, which PostgreSQL refuses.
const nobody = 65534

// dumpByMethod runs pg_dump with some arguments.
func (d *database) dumpByMethod(ctx context.Context, tool postgresTool, major int, args ...string) error {
	if d.method != Copy && d.method != Auto {
		return d.runPostgres(ctx, tool, args...)
	}
	err := d.withCopy(ctx, major, func(address string) error {
		return runTool(ctx, []string{tool.path}, append([]string{"--no-password", "--dbname=" + address}, args...), nil)
	})
	if err == nil || d.method == Copy || ctx.Err() != nil {
		return err
	}
	d.warn(fmt.Sprintf("database %s is dumped directly, which slows payments more and more while it runs; see docs/backup.md. Dumping a copy failed: %v", d.name, err))
	return d.runPostgres(ctx, tool, args...)
}

// withCopy runs use with the address of the database in a temporary server, which it starts on a new physical copy.
func (d *database) withCopy(ctx context.Context, major int, use func(address string) error) (err error) {
	server, err := findPostgresTool(ctx, "postgres", major, func(found int) bool { return found == major })
	if err != nil {
		return err
	}
	copier, err := findPostgresTool(ctx, "pg_basebackup", major, func(found int) bool { return found >= major })
	if err != nil {
		return err
	}
	var tablespaces int
	var prepared, locks string
	if err := d.queryRow(ctx, "SELECT count(*), current_setting('max_prepared_transactions'), current_setting('max_locks_per_transaction') FROM pg_tablespace WHERE spcname !~ '^pg_'",
		&tablespaces, &prepared, &locks); err != nil {
		return fmt.Errorf("read the server's settings: %w", err)
	}
	if tablespaces > 0 { // pg_basebackup would write them to their original paths.
		return errors.New("the server has tablespaces")
	}
	parent, err := d.roomForCopy(ctx)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(parent, "lockstep-copy-")
	if err != nil {
		return fmt.Errorf("create a directory for the copy: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	data := filepath.Join(dir, "data")
	if err := d.runPostgres(ctx, copier, "--pgdata="+data, "--wal-method=stream", "--checkpoint=fast", "--no-sync"); err != nil {
		return fmt.Errorf("%w; the user needs the REPLICATION attribute, and a replication line in pg_hba.conf", err)
	}
	if err := configureCopy(data, fmt.Sprintf(copySettings, strings.ReplaceAll(dir, "'", "''"), prepared, locks)); err != nil {
		return fmt.Errorf("configure the copy: %w", err)
	}
	stop, err := startCopy(ctx, server, dir, data)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	address := url.URL{Scheme: "postgres", User: url.User(d.server.Postgres.User), Path: "/" + d.name,
		RawQuery: "port=5432&host=" + url.PathEscape(dir)}
	return use(address.String())
}

// configureCopy lets the copy trust its socket, which is in a private directory. A standby's copy starts as a primary.
func configureCopy(data, settings string) (err error) {
	for name, content := range map[string]string{"postgresql.conf": settings, "postgresql.auto.conf": "", "pg_hba.conf": "local all all trust\n", "pg_ident.conf": ""} {
		err = errors.Join(err, os.RemoveAll(filepath.Join(data, name)), os.WriteFile(filepath.Join(data, name), []byte(content), 0o600))
	}
	return errors.Join(err, os.RemoveAll(filepath.Join(data, "standby.signal")), os.RemoveAll(filepath.Join(data, "recovery.signal")))
}

// startCopy returns when the server has recovered and accepts connections.
func startCopy(ctx context.Context, server postgresTool, dir, data string) (stop func() error, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, server.path, "-D", data)
	var log bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &log, &log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // The copy is deleted, so it needs no checkpoint.
	var err error
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			return errors.Join(err, os.Lchown(path, nobody, nobody))
		})
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return nil, fmt.Errorf("start the copy's server: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	stop = func() error {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("stop the copy's server: %w", errors.Join(err, errors.New(log.String())))
		}
		return nil
	}
	for !isReady(data, cmd.Process.Pid) {
		select {
		case err := <-ended:
			cancel()
			return nil, fmt.Errorf("the copy's server has ended: %w", errors.Join(err, errors.New(log.String())))
		case <-time.After(50 * time.Millisecond):
		}
	}
	return stop, nil
}

// isReady reads the server's status from its lock file, as pg_ctl does.
func isReady(data string, pid int) bool {
	const statusLine = 7
	content, err := os.ReadFile(filepath.Join(data, "postmaster.pid"))
	lines := strings.Split(string(content), "\n")
	return err == nil && len(lines) > statusLine && lines[0] == strconv.Itoa(pid) && strings.TrimSpace(lines[statusLine]) == "ready"
}
