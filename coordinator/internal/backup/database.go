package backup

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	_ "modernc.org/sqlite" // the driver

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

const (
	sqlite   = "sqlite"
	postgres = "postgres"
	mysql    = "mysql"

	// DefaultBarrierSchema is the participant SDK's default.
	DefaultBarrierSchema = "dtm_barrier"
)

var schemaName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// database is a journal's or a participant's database.
type database struct {
	engine string
	// name is the SQLite file, or the database on a server.
	name string
	// barrier is the schema of a participant's barrier. In MySQL that is a second database.
	barrier string
	url     *url.URL
	server  *sqlconn.URL
}

func parseDatabase(address, barrier string) (*database, error) {
	if barrier != "" && !schemaName.MatchString(barrier) {
		return nil, fmt.Errorf("%q is not a schema name", barrier)
	}
	if path, ok := strings.CutPrefix(address, "sqlite:"); ok {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			return nil, fmt.Errorf("%s is a directory; name the database file, such as sqlite:%s for the replicated payment service", path, filepath.Join(path, "merchant.db"))
		}
		path, err := filepath.Abs(path)
		return &database{engine: sqlite, name: path, barrier: barrier}, err
	}
	server, err := sqlconn.Parse(address)
	if err != nil {
		return nil, err
	}
	d := &database{engine: mysql, barrier: barrier, server: server}
	if server.Postgres != nil {
		d.engine = postgres
	}
	if d.url, err = url.Parse(address); err != nil {
		return nil, errors.New("the address is not a URL") // The parser's error quotes the password.
	}
	if d.name = strings.TrimPrefix(d.url.Path, "/"); d.name == "" {
		return nil, errors.New("the URL names no database")
	}
	return d, nil
}

func (d *database) with(use func(*sql.DB) error) (err error) {
	var db *sql.DB
	switch d.engine {
	case postgres:
		db = sqlconn.OpenPostgres(d.server.Postgres, sqlconn.PostgresOptions{})
	case mysql:
		db, err = sqlconn.OpenMySQL(d.server.MySQL)
	default:
		if _, err := os.Stat(d.name); err != nil {
			return err // The driver would create the file.
		}
		db, err = sql.Open("sqlite", (&url.URL{Scheme: "file", Path: d.name, RawQuery: "_pragma=busy_timeout(30000)"}).String())
	}
	if err != nil {
		return err
	}
	return errors.Join(use(db), db.Close())
}

func (d *database) exec(ctx context.Context, statement string, args ...any) error {
	return d.with(func(db *sql.DB) error {
		_, err := db.ExecContext(ctx, statement, args...)
		return err
	})
}

// dump writes a consistent snapshot while the database is in use.
func (d *database) dump(ctx context.Context, path string) error {
	switch d.engine {
	case postgres:
		return d.runPostgres(ctx, "pg_dump", "--format=custom", "--file="+path)
	case mysql:
		args := []string{"--single-transaction", "--hex-blob", "--no-tablespaces", "--skip-add-drop-table", "--skip-add-locks", "--result-file=" + path}
		if d.barrier != "" {
			args = append(args, "--databases")
		}
		return d.runMySQL(ctx, nil, []string{"mysqldump", "mariadb-dump"}, append(args, d.schemas()...)...)
	}
	return d.exec(ctx, "VACUUM INTO ?", path)
}

func (d *database) schemas() []string {
	if d.barrier == "" || d.barrier == d.name {
		return []string{d.name}
	}
	return []string{d.name, d.barrier}
}

// checkTarget fails unless the database is empty and can take the dump.
func (d *database) checkTarget(ctx context.Context, dump File) error {
	if dump.Engine != d.engine {
		return fmt.Errorf("the backup is of %s, but the target is %s", dump.Engine, d.engine)
	}
	query, args := "SELECT count(*) FROM pg_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema')", []any(nil)
	switch d.engine {
	case sqlite:
		for _, path := range []string{d.name, d.name + "-wal"} {
			if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
				return cmp.Or(err, fmt.Errorf("%s exists; move it away first", path))
			}
		}
		return nil
	case mysql:
		if d.barrier != "" && d.name != dump.Database {
			return fmt.Errorf("a MySQL participant must be restored under its original database name, %s", dump.Database)
		}
		if _, err := findTool("mysql", "mariadb"); err != nil {
			return err
		}
		query, args = "SELECT count(*) FROM information_schema.tables WHERE table_schema IN (?, ?)", []any{d.name, cmp.Or(d.barrier, d.name)}
	}
	return d.with(func(db *sql.DB) error {
		var tables int
		if err := db.QueryRowContext(ctx, query, args...).Scan(&tables); err != nil || tables == 0 {
			return err
		}
		return fmt.Errorf("database %s has %d tables; restore into an empty one", strings.Join(d.schemas(), " or "), tables)
	})
}

func (d *database) load(ctx context.Context, path string) error {
	if d.engine == postgres {
		return d.runPostgres(ctx, "pg_restore", "--single-transaction", "--no-owner", "--no-privileges", path)
	}
	return withFile(path, func(dump *os.File) error {
		if d.engine == mysql {
			return d.runMySQL(ctx, dump, []string{"mysql", "mariadb"}, d.name)
		}
		return createFile(d.name, copyFrom(dump))
	})
}

// runPostgres passes the password in the environment, so that it does not appear in the process list.
func (d *database) runPostgres(ctx context.Context, tool string, args ...string) error {
	public := *d.url
	public.User = url.User(d.server.Postgres.User)
	public.RawQuery = strings.Join(slices.DeleteFunc(strings.Split(public.RawQuery, "&"), func(option string) bool {
		return strings.HasPrefix(option, "password=") || strings.HasPrefix(option, "durability=")
	}), "&")
	args = append([]string{"--no-password", "--dbname=" + public.String()}, args...)
	return runTool(ctx, []string{tool}, args, nil, "PGPASSWORD="+d.server.Postgres.Password)
}

func (d *database) runMySQL(ctx context.Context, stdin io.Reader, tools []string, args ...string) error {
	tool, err := findTool(tools...)
	if err != nil {
		return err
	}
	version, err := exec.CommandContext(ctx, tool, "--version").Output()
	if err != nil {
		return fmt.Errorf("%s --version: %w", tool, err)
	}
	options, err := d.mysqlOptions(bytes.Contains(version, []byte("MariaDB")))
	if err != nil {
		return err
	}
	if strings.HasSuffix(tool, "dump") && !bytes.Contains(version, []byte("MariaDB")) {
		options = append(options, "--set-gtid-purged=OFF")
	}
	return runTool(ctx, tools, append(options, args...), stdin, "MYSQL_PWD="+d.server.MySQL.Passwd)
}

// mysqlOptions translates the URL. The MySQL and MariaDB clients name their TLS options differently.
func (d *database) mysqlOptions(mariaDB bool) ([]string, error) {
	config, query := d.server.MySQL, d.url.Query()
	if query.Has("tls") {
		return nil, errors.New("the MySQL tools cannot use the URL option tls; use sslmode")
	}
	options := []string{"--no-defaults", "--user=" + config.User, "--default-character-set=utf8mb4", "--max-allowed-packet=1G"}
	if config.Net == "unix" {
		return append(options, "--socket="+config.Addr), nil
	}
	host, port, err := net.SplitHostPort(config.Addr)
	if err != nil {
		return nil, err
	}
	options = append(options, "--protocol=tcp", "--host="+host, "--port="+port)
	for option, flag := range map[string]string{"sslrootcert": "--ssl-ca=", "sslcert": "--ssl-cert=", "sslkey": "--ssl-key="} {
		if file := query.Get(option); file != "" {
			options = append(options, flag+file)
		}
	}
	switch mode := query.Get("sslmode"); {
	case mode == "" || mode == "prefer":
		return options, nil
	case !mariaDB:
		modes := map[string]string{"disable": "DISABLED", "require": "REQUIRED", "verify-ca": "VERIFY_CA", "verify-full": "VERIFY_IDENTITY"}
		return append(options, "--ssl-mode="+modes[mode]), nil
	case mode == "disable":
		return append(options, "--skip-ssl"), nil
	}
	// Without verification, MariaDB's client falls back to plain text.
	return append(options, "--ssl", "--ssl-verify-server-cert"), nil
}

func findTool(names ...string) (string, error) {
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not in PATH; install the database's client tools", strings.Join(names, " or "))
}

func runTool(ctx context.Context, names, args []string, stdin io.Reader, env ...string) error {
	tool, err := findTool(names...)
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Env, cmd.Stdin, cmd.Stderr = append(os.Environ(), env...), stdin, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %.1000s", filepath.Base(tool), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return nil
}

// checkStructure reads a file as its engine would. That finds a dump that was already incomplete when it got its checksum.
func checkStructure(ctx context.Context, engine, path string) error {
	switch engine {
	case etcdEngine:
		return checkSnapshot(path)
	case postgres:
		return runTool(ctx, []string{"pg_restore"}, []string{"--file=" + os.DevNull, path}, nil)
	case mysql:
		return withFile(path, func(f *os.File) error {
			end, err := readTail(f, 100)
			if err == nil && !bytes.Contains(end, []byte("-- Dump completed")) {
				return fmt.Errorf("%w: the dump ends early", ErrDamaged)
			}
			return err
		})
	case sqlite:
		return (&database{engine: sqlite, name: path}).with(func(db *sql.DB) error {
			var result string
			if err := db.QueryRowContext(ctx, "PRAGMA integrity_check(1)").Scan(&result); err != nil || result == "ok" {
				return err
			}
			return fmt.Errorf("%w: %s", ErrDamaged, result)
		})
	}
	return fmt.Errorf("%w: unknown engine %q", ErrDamaged, engine)
}

// readTail returns up to the last n bytes of a file.
func readTail(f *os.File, n int64) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, max(0, info.Size()-n), n))
}
