package barrier

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/stmtcache"
)

// sqliteDialect needs no lock of its own: the transaction begins immediate (see OpenSQLite), or else fails as busy at its
// first write if another one wrote in between, which is an error like others and leads to a repeat.
type sqliteDialect struct{ generic }

func (d sqliteDialect) migrate() []string {
	return []string{
		`CREATE TABLE IF NOT EXISTS ` + d.tableName + ` (
			id INTEGER PRIMARY KEY,
			trans_type TEXT NOT NULL DEFAULT '',
			gid TEXT NOT NULL DEFAULT '',
			branch_id TEXT NOT NULL DEFAULT '',
			op TEXT NOT NULL DEFAULT '',
			barrier_id TEXT NOT NULL DEFAULT '',
			reason TEXT NOT NULL DEFAULT '',
			create_time TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP,
			update_time TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP,
			CONSTRAINT uniq_barrier UNIQUE (gid, branch_id, op, barrier_id))`,
		`CREATE TABLE IF NOT EXISTS ` + d.fenceName + ` (
			slot INTEGER PRIMARY KEY CHECK (slot BETWEEN 0 AND 1023),
			epoch INTEGER NOT NULL DEFAULT 1 CHECK (epoch >= 1),
			floor_ms INTEGER NOT NULL DEFAULT 0,
			copied INTEGER NOT NULL DEFAULT 0 CHECK (copied IN (0, 1)))`,
		`WITH RECURSIVE s(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 1023)
			INSERT OR IGNORE INTO ` + d.fenceName + ` (slot) SELECT n FROM s`,
	}
}

func (d sqliteDialect) enter(ctx context.Context, tx *sql.Tx, locks []lock, members []member) (*facts, error) {
	if entersLocked(members) {
		return enterLocked(ctx, tx, d, rowTable(bulk.Dialect{}, d.tableName), locks, members)
	}
	return d.enterWith(ctx, tx, locks, members, "INSERT", " ON CONFLICT (gid, branch_id, op, barrier_id) DO NOTHING", func(*member) (bool, error) { return true, nil })
}

func (sqliteDialect) savepoint(ctx context.Context, tx *sql.Tx, stmts string) error {
	return execEach(ctx, tx, stmts)
}

func execEach(ctx context.Context, tx *sql.Tx, stmts string) error {
	for s := range strings.SplitSeq(stmts, ";") {
		if _, err := tx.ExecContext(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func (sqliteDialect) retryable(err error) bool {
	if isBusy, isSQLite := sqlformat.IsSQLiteBusy(err); isSQLite {
		return isBusy
	}
	return lostConnection(err)
}

// OpenSQLite opens, or creates, the database in file as a participant needs it: write-ahead log, synced at every commit,
// transactions that take the write lock when they begin, and one connection, so that writers of one process queue in
// order instead of polling the lock; other processes are waited for up to 10 s. Reading gives connections beside it that only read. The
// caller closes it.
func OpenSQLite(ctx context.Context, file string) (*sql.DB, error) {
	if err := SQLite.requireDriver(); err != nil {
		return nil, err
	}
	open := func(options url.Values, pragmas ...string) (*sqliteFile, error) {
		options["_pragma"] = append(pragmas, "busy_timeout(10000)")
		dsn := url.URL{Scheme: "file", Opaque: (&url.URL{Path: file}).EscapedPath(), RawQuery: options.Encode()}
		plain, err := sql.Open("sqlite", dsn.String())
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", file, err)
		}
		return &sqliteFile{driver: plain.Driver(), dsn: dsn.String()}, plain.Close() // it had no connection yet
	}
	// A long read keeps the log from being used anew: it is cut after it.
	f, err := open(url.Values{"_txlock": {"immediate"}}, "journal_mode(WAL)", "synchronous("+synced()+")", "foreign_keys(ON)", "journal_size_limit(67108864)")
	if err != nil {
		return nil, err
	}
	readers, err := open(url.Values{}, "query_only(1)")
	if err != nil {
		return nil, err
	}
	f.read, f.db = sql.OpenDB(readers), sql.OpenDB(f)
	f.read.SetMaxOpenConns(readersMax)
	f.read.SetConnMaxIdleTime(time.Minute)
	f.db.SetMaxOpenConns(1)
	return ready(ctx, f.db, file)
}

// readersMax bounds the connections that only read a file: who reads more at once waits.
const readersMax = 4

// Reading gives where to read what takes long without keeping payments waiting: connections of their own to a database of OpenSQLite, which
// is closed with it, and db itself elsewhere. What was committed before a transaction there begins it sees.
func Reading(db *sql.DB) *sql.DB {
	if f, ok := db.Driver().(*sqliteFile); ok && f.db == db {
		return f.read
	}
	return db
}

// sqliteFile is the connector, and the driver, of one database.
type sqliteFile struct {
	driver   driver.Driver
	dsn      string
	db, read *sql.DB
}

// Connect is driver.Connector's.
func (f *sqliteFile) Connect(ctx context.Context) (driver.Conn, error) {
	began := time.Now()
	conn, err := f.driver.Open(f.dsn)
	// If two connections switch a new file to the write-ahead log at once, one fails without waiting for busy_timeout.
	for err != nil && (sqliteDialect{}).retryable(err) && ctx.Err() == nil && time.Since(began) < 10*time.Second {
		time.Sleep(5 * time.Millisecond)
		conn, err = f.driver.Open(f.dsn)
	}
	if err != nil {
		return nil, err
	}
	return stmtcache.Wrap(conn)
}

// Driver is driver.Connector's.
func (f *sqliteFile) Driver() driver.Driver { return f }

// Open is driver.Driver's.
func (f *sqliteFile) Open(name string) (driver.Conn, error) { return f.driver.Open(name) }

// Close is called by sql.DB when it is closed.
func (f *sqliteFile) Close() error {
	if f.read == nil {
		return nil
	}
	return f.read.Close()
}
