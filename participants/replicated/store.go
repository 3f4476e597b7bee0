package replicated

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

const (
	maxNameBytes    = 64
	maxAccountBytes = 128
	// recordFillFactor leaves each page of lockstep_account room for a record's next version, which then needs no index entries.
	recordFillFactor = 85
)

// store owns the package's tables and implements the region interfaces of package branch.
type store struct {
	name      string
	barrier   *barrier.Barrier
	dialect   sqldb.Dialect
	table     table
	listQuery string
	balances  string
	// projection is Table.Projection, or nil.
	projection projection.Rows
	// waiting is nil without a projection, and if the database user may not use lockstep_waiting.
	waiting *bulk.Table
	// readEncoded is Table.ReadEncoded, or nil.
	readEncoded func(ctx context.Context, db *sql.DB, first, last string) (map[string]string, error)
	handlers    []namedHandler
	// initial is the opening state under OpenOnUse, and otherwise empty.
	initial string

	requireComplete, requireReservations, checkEveryPosting bool
	// reserving has the names of the debits that were seen to reserve, or were warned of.
	reserving sync.Map
	// reuseValues lets the calls of a batch work on one decoded state.
	reuseValues bool
	// compact means that rows are written in format 2; see compact.go.
	compact atomic.Bool
	// replacing means that new branches are written in format 4; see replace.go.
	replacing atomic.Bool

	records, entryTable *bulk.Table
	locked              lockedAccounts
	histories           *historyCache
	seen                seenRecords
	counts              groupCounts
	limits              readLimits
	answered            *batching.Merger[answeredBranch]

	definitions *lifecycle.Store

	// history is nil if the database user may not use its tables.
	history *historyTables
	retain  func(context.Context, []Posting) ([]Posting, error)
	posted  func(context.Context, *sql.Tx, []PostedBranch) error
	// fields are those of the state's type. payloads counts the payloads, of which a sample is checked for unknown fields.
	fields         fields
	strictPayloads bool
	strictTries    bool
	// columns is Table.Columns for an encoded state, or nil.
	columns  func(ctx context.Context, tx *sql.Tx, id, state string) (stored, expected map[string]any, err error)
	payloads atomic.Uint64
	// accountPage replaces the size of an account's pages in tests.
	accountPage int
}

var _ interface {
	branch.Movable
	branch.Named
	branch.Settler
	branch.Holder
	branch.Inspectable
	branch.Restorable
	wholebatch.Runner
} = (*store)(nil)

func (s *store) migrate(ctx context.Context) error {
	dialect := bulk.Dialect{PostgreSQL: s.dialect.Dialect == barrier.PostgreSQL, MySQL: s.dialect.Dialect == barrier.MySQL}
	s.records = &bulk.Table{Dialect: dialect, Name: "lockstep_account", Columns: []string{"participant", "id", "slot", "record", "checksum"}, KeyColumns: 2}
	s.entryTable = &bulk.Table{Dialect: dialect, Name: "lockstep_entry", Columns: strings.Split("participant, "+entryColumns, ", "), KeyColumns: 3}
	text := "text"
	if s.dialect.Dialect == barrier.MySQL {
		text = "longtext"
	}
	err := s.dialect.MigrateFormat(ctx, s.barrier.DB(), format.ReplacingReplicated,
		`CREATE TABLE IF NOT EXISTS lockstep_account (participant varchar(64) NOT NULL, id varchar(128) NOT NULL, slot int NOT NULL,
			record `+text+` NOT NULL, checksum bigint NOT NULL, PRIMARY KEY (participant, id))`,
		`CREATE INDEX IF NOT EXISTS lockstep_account_slot ON lockstep_account (participant, slot)`,
		`CREATE TABLE IF NOT EXISTS lockstep_entry (participant varchar(64) NOT NULL, gid varchar(128) NOT NULL, branch_id varchar(128) NOT NULL,
			account varchar(128) NOT NULL, amount bigint NOT NULL, currency varchar(64) NOT NULL, debit boolean NOT NULL,
			handler text NOT NULL, payload `+text+` NOT NULL, state varchar(16) NOT NULL, risk_epoch bigint NOT NULL,
			changed_ms bigint NOT NULL, checksum bigint NOT NULL, PRIMARY KEY (participant, gid, branch_id))`,
		`CREATE INDEX IF NOT EXISTS lockstep_entry_account ON lockstep_entry (participant, account, state)`,
		// Older releases created this index with the gid and the branch too. Either form serves the queries.
		`CREATE INDEX IF NOT EXISTS lockstep_entry_changed ON lockstep_entry (participant, state, changed_ms)`)
	if err != nil {
		return err
	}
	return s.dialect.SetFillFactor(ctx, s.barrier.DB(), s.records.Name, recordFillFactor)
}

func (s *store) marker() sqlformat.Table {
	return sqlformat.Table{DB: s.barrier.DB(), Name: "lockstep_format", PostgreSQL: s.records.PostgreSQL, MySQL: s.records.MySQL}
}

func (s *store) handler(name string) (handler, error) {
	for _, h := range s.handlers {
		if h.name == name {
			return h, nil
		}
	}
	return nil, fmt.Errorf("a stored entry uses branch %q, which this program does not register", name)
}

// AccountOf implements branch.Named.
func (s *store) AccountOf(payload []byte) string {
	for _, h := range s.handlers {
		if id := h.accountOf(payload); id != "" {
			return id
		}
	}
	return ""
}

func (s *store) isHome(ctx context.Context, tx *sql.Tx, id string) (bool, error) {
	home, _, err := s.barrier.IsHome(ctx, tx, barrier.SlotOf(id))
	return home, err
}

// incomplete marks the accounts that Table.RequireComplete forbids using now.
func (s *store) incomplete(ctx context.Context, tx *sql.Tx, ids []string) (map[string]bool, error) {
	if !s.requireComplete {
		return nil, nil
	}
	blocked, err := s.barrier.AreBlocked(ctx, tx, ids)
	if err != nil {
		return nil, fmt.Errorf("read the blocks of %d accounts: %w", len(ids), err)
	}
	return blocked, nil
}

// ownRows is the condition on the column participant, for a query that also restricts the next column of some index.
//
// It hides the name from PostgreSQL's planner. A name that is rare in the statistics, or newer than they are, seems to match one row.
// Any index that begins with that column then looks as good as the right one, and each lookup reads all rows of the participant.
func (s *store) ownRows() string {
	if s.dialect.Dialect == barrier.PostgreSQL {
		return "participant = (SELECT ?::text)"
	}
	return "participant = ?"
}

func (s *store) forUpdate() string {
	if s.dialect.Dialect == barrier.SQLite {
		return "" // It has a single writer.
	}
	return " FOR UPDATE"
}

type querier = bulk.Querier

func selectIDs(ctx context.Context, q querier, query string, args ...any) (ids []string, err error) {
	err = sqlrows.Each(ctx, q, query, args, func(rows *sql.Rows) error {
		ids = append(ids, "")
		return rows.Scan(&ids[len(ids)-1])
	})
	return ids, err
}

// digest hashes strings, integers and booleans. It is part of the stored format.
func digest(values ...any) int64 {
	input := make([]byte, 0, 1024)
	for _, v := range values {
		var text string
		switch v := v.(type) {
		case string:
			text = v
		case int64:
			text = strconv.FormatInt(v, 10)
		case int:
			text = strconv.Itoa(v)
		case bool:
			text = strconv.FormatBool(v)
		default:
			panic("replicated: digest of an unsupported type")
		}
		input = strconv.AppendInt(input, int64(len(text)), 10)
		input = append(input, ':')
		input = append(input, text...)
	}
	sum := sha256.Sum256(input)
	return int64(binary.BigEndian.Uint64(sum[:]))
}
