// Package lifecycle stores account definitions: how an account was opened, and the settings that change outside transactions.
//
// A participant writes a definition in the same SQL transaction as the change. The table is also an outbox, which the
// region's coordinator delivers to the other regions. Definitions are complete states, so deliveries may repeat or overtake.
package lifecycle

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Definition is one revision of an account's definition. An opening is revision 1.
type Definition struct {
	Account  string `json:"account"`
	Revision int64  `json:"revision"`
	Body     string `json:"body"`
	// IsRowless means that the sender's Store.Rowless has named the account. It is set only while the definition is received.
	IsRowless bool `json:"-"`
}

// NoAccount is the key of a row in which the store's owner may keep its own state. No release lists or delivers that row.
const NoAccount = ""

// The values of the column pending. Older releases treat refused as settled.
const (
	settled int64 = iota
	queued
	refused
)

// Accounts returns the account of each definition.
func Accounts(definitions []Definition) []string {
	accounts := make([]string, len(definitions))
	for i, d := range definitions {
		accounts[i] = d.Account
	}
	return accounts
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
	// ReceiveAll, if set, replaces Receive. It applies many definitions in a transaction of its own, and returns the cause for
	// each account that it left out. A cause may be ErrHomeRefused.
	ReceiveAll func(ctx context.Context, definitions []Definition) (map[string]error, error)
	// Withdrawn, if set, marks the accounts that no longer have the given definitions.
	Withdrawn func(ctx context.Context, tx *sql.Tx, definitions []Definition) (map[string]bool, error)
	// Rowless, if set, returns the closed accounts whose rows were deleted. A region that lacks them must not insert those rows.
	Rowless func(ctx context.Context, accounts []string) ([]string, error)

	written, delivered signal
	polledMillis       atomic.Int64
	stalled, available atomic.Bool
	warning            sync.Once
	describe           sync.Once
	rows               *bulk.Table
}

func (s *Store) bulkTable() *bulk.Table {
	s.describe.Do(func() {
		s.rows = &bulk.Table{Dialect: bulk.Dialect{PostgreSQL: s.Dialect.Dialect == barrier.PostgreSQL, MySQL: s.Dialect.Dialect == barrier.MySQL},
			Name: s.table(), Columns: []string{"participant", "account", "revision", "body", "checksum", "pending", "delivered"}, KeyColumns: 2}
	})
	return s.rows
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

	state int64
	// delivered names the regions that have it, each as <region>.
	delivered string
}

type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func (s *Store) list(ctx context.Context, q querier, clause string, args ...any) ([]Record, error) {
	return s.listOf(ctx, q, s.Participant, clause, args...)
}

func (s *Store) listOf(ctx context.Context, q querier, participant, clause string, args ...any) (out []Record, err error) {
	if !s.Enabled() {
		return nil, nil
	}
	err = sqlrows.Each(ctx, q, s.Dialect.Q(s.query(clause)), append([]any{participant}, args...), collect(&out))
	return out, err
}

func (s *Store) query(clause string) string {
	return "SELECT account, revision, body, checksum, pending, delivered FROM " + s.table() + " WHERE participant = ? " + clause
}

func collect(into *[]Record) func(*sql.Rows) error {
	return func(rows *sql.Rows) error {
		var r Record
		var checksum string
		if err := rows.Scan(&r.Account, &r.Revision, &r.Body, &checksum, &r.state, &r.delivered); err != nil {
			return err
		}
		r.Pending = r.state == queued
		r.Damaged = checksum != r.checksum()
		*into = append(*into, r)
		return nil
	}
}

// All returns every record.
func (s *Store) All(ctx context.Context, q querier) ([]Record, error) { return s.list(ctx, q, "") }

// Many returns the records of some accounts, including damaged ones.
func (s *Store) Many(ctx context.Context, q querier, accounts []string) ([]Record, error) {
	return s.many(ctx, q, accounts, "")
}

func (s *Store) many(ctx context.Context, q querier, accounts []string, lock string) (out []Record, err error) {
	if !s.Enabled() {
		return nil, nil
	}
	err = bulk.Select(ctx, q, s.bulkTable(), s.query("AND account "+bulk.Keys+lock), []any{s.Participant}, accounts, collect(&out))
	return out, err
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
	return s.PutAll(ctx, tx, []Definition{d}, publish)
}

// PutAll is Put for the definitions of distinct accounts.
func (s *Store) PutAll(ctx context.Context, tx *sql.Tx, definitions []Definition, publish bool) error {
	records := make([]Record, len(definitions))
	for i, d := range definitions {
		records[i].Definition = d
		if publish {
			records[i].state = queued
		}
	}
	return s.write(ctx, tx, records)
}

func (s *Store) write(ctx context.Context, tx *sql.Tx, records []Record) error {
	if !s.Enabled() {
		return nil
	}
	rows := make([][]any, len(records))
	for i, r := range records {
		rows[i] = []any{s.Participant, r.Account, r.Revision, r.Body, r.checksum(), r.state, r.delivered}
	}
	return s.bulkTable().Upsert(ctx, tx, rows)
}
