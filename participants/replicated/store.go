package replicated

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/format"
)

const (
	maxNameBytes    = 64
	maxAccountBytes = 128
)

// store owns the package's tables and implements the region interfaces of package branch.
type store struct {
	name      string
	barrier   *barrier.Barrier
	dialect   sqldb.Dialect
	table     table
	listQuery string
	handlers  []namedHandler
	// initial is the opening state under OpenOnUse, and otherwise empty.
	initial string

	requireComplete bool

	definitions *lifecycle.Store
}

var _ interface {
	branch.Movable
	branch.Named
	branch.Settler
	branch.Holder
	branch.Inspectable
	branch.Restorable
} = (*store)(nil)

func (s *store) migrate(ctx context.Context) error {
	text := "text"
	if s.dialect.Dialect == barrier.MySQL {
		text = "longtext"
	}
	return s.dialect.MigrateFormat(ctx, s.barrier.DB(), format.Replicated,
		`CREATE TABLE IF NOT EXISTS lockstep_account (participant varchar(64) NOT NULL, id varchar(128) NOT NULL, slot int NOT NULL,
			record `+text+` NOT NULL, checksum bigint NOT NULL, PRIMARY KEY (participant, id))`,
		`CREATE INDEX IF NOT EXISTS lockstep_account_slot ON lockstep_account (participant, slot, id)`,
		`CREATE TABLE IF NOT EXISTS lockstep_entry (participant varchar(64) NOT NULL, gid varchar(128) NOT NULL, branch_id varchar(128) NOT NULL,
			account varchar(128) NOT NULL, amount bigint NOT NULL, currency varchar(64) NOT NULL, debit boolean NOT NULL,
			handler text NOT NULL, payload `+text+` NOT NULL, state varchar(16) NOT NULL, risk_epoch bigint NOT NULL,
			changed_ms bigint NOT NULL, checksum bigint NOT NULL, PRIMARY KEY (participant, gid, branch_id))`,
		`CREATE INDEX IF NOT EXISTS lockstep_entry_account ON lockstep_entry (participant, account, state)`,
		`CREATE INDEX IF NOT EXISTS lockstep_entry_changed ON lockstep_entry (participant, state, changed_ms, gid, branch_id)`)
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

// isIncomplete reports whether Table.RequireComplete forbids using an account now.
func (s *store) isIncomplete(ctx context.Context, tx *sql.Tx, id string) (bool, error) {
	if !s.requireComplete {
		return false, nil
	}
	return s.barrier.IsBlocked(ctx, tx, id)
}

func (s *store) forUpdate() string {
	if s.dialect.Dialect == barrier.SQLite {
		return "" // It has a single writer.
	}
	return " FOR UPDATE"
}

type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func eachRow(ctx context.Context, q querier, query string, args []any, scan func(*sql.Rows) error) (err error) {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func selectIDs(ctx context.Context, q querier, query string, args ...any) (ids []string, err error) {
	err = eachRow(ctx, q, query, args, func(rows *sql.Rows) error {
		ids = append(ids, "")
		return rows.Scan(&ids[len(ids)-1])
	})
	return ids, err
}

// digest hashes strings, integers and booleans. It is part of the stored format.
func digest(values ...any) int64 {
	var input []byte
	for _, v := range values {
		text := fmt.Sprint(v)
		input = fmt.Appendf(input, "%d:%s", len(text), text)
	}
	sum := sha256.Sum256(input)
	return int64(binary.BigEndian.Uint64(sum[:]))
}
