// Package lifecycle stores account definitions: how an account was opened, and the settings that change outside transactions.
//
// A participant writes a definition in the same SQL transaction as the change. The table is also an outbox, which the
// region's coordinator delivers to the other regions. Definitions are complete states, so deliveries may repeat or overtake.
package lifecycle

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
)

// Definition is one revision of an account's definition. An opening is revision 1.
type Definition struct {
	Account  string `json:"account"`
	Revision int64  `json:"revision"`
	Body     string `json:"body"`
}

// Supersedes orders definitions identically in every region. Of concurrent revisions, the smaller body wins.
func (d Definition) Supersedes(other Definition) bool {
	return d.Revision > other.Revision || d.Revision == other.Revision && d.Body < other.Body
}

func (d Definition) checksum() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%d:%s%d:%s", len(d.Account), d.Account, d.Revision, d.Body)))
}

// Store holds one participant's definitions. It is safe for concurrent use.
type Store struct {
	Dialect sqldb.Dialect
	// Prefix precedes the table names. Participant separates participants that share the tables.
	Prefix, Participant string
	// Receive applies another region's definition. barrier.ErrRefused means a conflict, which is left to drift repair.
	Receive func(ctx context.Context, tx *sql.Tx, d Definition, home bool) error

	written, delivered signal
	polledMillis       atomic.Int64
	stalled, available atomic.Bool
	warning            sync.Once
}

func (s *Store) table() string { return s.Prefix + "definition" }

func (s *Store) marker(db *sql.DB) sqlformat.Table {
	return sqlformat.Table{DB: db, Name: s.Prefix + "format", PostgreSQL: s.Dialect.Dialect == barrier.PostgreSQL, MySQL: s.Dialect.Dialect == barrier.MySQL}
}

// Migrate creates the table, unless the database user may not.
func (s *Store) Migrate(ctx context.Context, db *sql.DB) error {
	marker := s.marker(db)
	text := "text"
	if marker.MySQL {
		text = "longtext"
	}
	err := marker.Migrate(ctx, format.Definitions, func() error {
		return s.Dialect.Migrate(ctx, db, "CREATE TABLE IF NOT EXISTS "+s.table()+` (participant varchar(64) NOT NULL, account varchar(128) NOT NULL,
			revision bigint NOT NULL, body `+text+` NOT NULL, checksum varchar(64) NOT NULL, pending int NOT NULL, delivered text NOT NULL,
			PRIMARY KEY (participant, account), UNIQUE (pending, participant, account))`)
	})
	if sqlformat.IsDenied(err) {
		return nil // Available warns.
	}
	return err
}

// Available reports whether the table exists and may be read. Without it, account changes stay local.
func (s *Store) Available(ctx context.Context, db *sql.DB) (bool, error) {
	if s.available.Load() {
		return true, nil
	}
	_, err := db.ExecContext(ctx, "SELECT 1 FROM "+s.table()+" WHERE 1 = 0")
	if sqlformat.IsMissingTable(err) || sqlformat.IsDenied(err) {
		s.warning.Do(func() {
			slog.Warn("account changes are not replicated; run the migration and grant access to the table", "table", s.table(), "err", err)
		})
		return false, nil
	}
	if err == nil {
		err = s.marker(db).Check(ctx, format.Definitions)
	}
	s.available.Store(err == nil)
	return err == nil, err
}

// Enabled reports whether Available has found the table. It can be called during a transaction.
func (s *Store) Enabled() bool { return s.available.Load() }

// Record is a stored definition.
type Record struct {
	Definition
	// Pending means that a region has not received it. Damaged means that it fails its checksum.
	Pending, Damaged bool
}

type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func (s *Store) list(ctx context.Context, q querier, clause string, args ...any) (out []Record, err error) {
	if !s.Enabled() {
		return nil, nil
	}
	rows, err := q.QueryContext(ctx, s.Dialect.Q("SELECT account, revision, body, checksum, pending = 1 FROM "+s.table()+" WHERE participant = ? "+clause),
		append([]any{s.Participant}, args...)...)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		var r Record
		var checksum string
		if err := rows.Scan(&r.Account, &r.Revision, &r.Body, &checksum, &r.Pending); err != nil {
			return nil, err
		}
		r.Damaged = checksum != r.checksum()
		out = append(out, r)
	}
	return out, rows.Err()
}

// All returns every record.
func (s *Store) All(ctx context.Context, q querier) ([]Record, error) { return s.list(ctx, q, "") }

// Many returns the records of at least one account, including damaged ones.
func (s *Store) Many(ctx context.Context, q querier, accounts []string) ([]Record, error) {
	args := make([]any, len(accounts))
	for i, account := range accounts {
		args[i] = account
	}
	return s.list(ctx, q, "AND account IN (?"+strings.Repeat(", ?", len(args)-1)+")", args...)
}

// Get returns an account's record, or the zero Record if it is missing or damaged.
func (s *Store) Get(ctx context.Context, q querier, account string) (Record, error) {
	found, err := s.list(ctx, q, "AND account = ?", account)
	if err != nil || len(found) == 0 || found[0].Damaged {
		return Record{}, err
	}
	return found[0], nil
}

// Put stores a definition. If publish is set, it is queued for the other regions; call Flush after the commit.
func (s *Store) Put(ctx context.Context, tx *sql.Tx, d Definition, publish bool) error {
	if !s.Enabled() {
		return nil
	}
	pending, upsert := 0, "ON CONFLICT (participant, account) DO UPDATE SET"
	if publish {
		pending = 1
	}
	if s.Dialect.Dialect == barrier.MySQL {
		upsert = "ON DUPLICATE KEY UPDATE"
	}
	values := []any{d.Revision, d.Body, d.checksum(), pending}
	_, err := tx.ExecContext(ctx, s.Dialect.Q("INSERT INTO "+s.table()+" (participant, account, revision, body, checksum, pending, delivered) VALUES (?, ?, ?, ?, ?, ?, '') "+
		upsert+" revision = ?, body = ?, checksum = ?, pending = ?, delivered = ''"), slices.Concat([]any{s.Participant, d.Account}, values, values)...)
	return err
}
