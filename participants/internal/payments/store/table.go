package store

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

func (s *Store) migrate(ctx context.Context) error {
	text := "text"
	if s.dialect.Dialect == barrier.MySQL {
		text = "longtext"
	}
	s.rows = s.bulkTable("gateway_record", "id", "state", "kind", "due_ms", "created_ms", "updated_ms")
	newest := format.Gateway
	if s.index != nil {
		newest = format.JoinedGateway
	}
	return s.dialect.MigrateFormat(ctx, s.db, newest,
		`CREATE TABLE IF NOT EXISTS gateway_record (id varchar(128) PRIMARY KEY, state `+text+` NOT NULL, kind varchar(128) NOT NULL,
			due_ms bigint NOT NULL, created_ms bigint NOT NULL, updated_ms bigint NOT NULL)`,
		`CREATE INDEX IF NOT EXISTS gateway_record_kind ON gateway_record (kind, updated_ms)`,
		`CREATE INDEX IF NOT EXISTS gateway_record_due ON gateway_record (due_ms)`)
}

func (s *Store) bulkTable(name string, columns ...string) *bulk.Table {
	dialect := bulk.Dialect{PostgreSQL: s.dialect.Dialect == barrier.PostgreSQL, MySQL: s.dialect.Dialect == barrier.MySQL}
	return &bulk.Table{Dialect: dialect, Name: name, Columns: columns, KeyColumns: 1}
}

func (s *Store) table() replicated.Table[Account] {
	return replicated.Table[Account]{
		Name: "gateway", ListQuery: "SELECT id FROM gateway_record", Balances: "id >= 'book' AND id < 'c'",
		OpenOnUse: true, RequireComplete: true, ReadAll: s.readRows, WriteAll: s.writeRows, Columns: s.readColumns,
	}
}

func (s *Store) writeRows(ctx context.Context, tx *sql.Tx, accounts []replicated.Row[Account]) error {
	rows := make([][]any, len(accounts))
	for i, a := range accounts {
		rows[i] = rowOf(a.ID, a.State)
	}
	if err := s.writeIndex(ctx, tx, accounts); err != nil {
		return err
	}
	if err := s.writeListing(ctx, tx, accounts); err != nil {
		return err
	}
	return s.rows.Upsert(ctx, tx, rows)
}

func rowOf(id string, a Account) []any {
	kind, _, _ := Split(id)
	return []any{id, string(Encode(a)), kind, a.DueMS, a.CreatedMS, a.UpdatedMS}
}

// readColumns implements replicated.Table.Columns. It includes the document's rows of gateway_booked.
func (s *Store) readColumns(ctx context.Context, tx *sql.Tx, id string, a Account) (stored, expected map[string]any, err error) {
	if stored, expected, err = s.rows.Compare(ctx, tx, [][]any{rowOf(id, a)}); err != nil || s.index == nil {
		return stored, expected, err
	}
	var rows [][]any
	for _, row := range s.bookedRows(id, a.Record) {
		rows = append(rows, row.columns())
	}
	booked, wanted, err := s.booked.Compare(ctx, tx, rows)
	maps.Copy(stored, booked)
	maps.Copy(expected, wanted)
	return stored, expected, err
}

func (s *Store) readRows(ctx context.Context, tx *sql.Tx, ids []string) (map[string]Account, error) {
	found := make(map[string]Account, len(ids))
	query := "SELECT id, state, kind, due_ms, created_ms, updated_ms FROM gateway_record WHERE id " + bulk.Keys
	err := bulk.Select(ctx, tx, s.rows, query, nil, ids, func(rows *sql.Rows) error {
		var id, storedKind string
		var state sql.RawBytes
		var due, created, updated int64
		if err := rows.Scan(&id, &state, &storedKind, &due, &created, &updated); err != nil {
			return err
		}
		var a Account
		kind, _, _ := Split(id)
		if json.Unmarshal(state, &a) != nil || storedKind != kind || due != a.DueMS || created != a.CreatedMS || updated != a.UpdatedMS {
			a.Altered = true
		}
		found[id] = a
		return nil
	})
	if err != nil {
		return nil, err
	}
	return found, s.checkIndex(ctx, tx, found)
}

// Scan visits this region's rows that match a SQL clause, homes and replicas alike. visit must not use the store.
func (s *Store) Scan(ctx context.Context, clause string, args []any, visit func(id string, a Account) error) error {
	return sqlrows.Each(ctx, barrier.Reading(s.db), s.dialect.Q("SELECT id, state FROM gateway_record WHERE "+clause), args, func(rows *sql.Rows) error {
		var id string
		var state sql.RawBytes
		var a Account
		if err := rows.Scan(&id, &state); err != nil {
			return err
		}
		if err := json.Unmarshal(state, &a); err != nil {
			return fmt.Errorf("the row of account %q is damaged; run lockstep drift run: %w", id, err)
		}
		return visit(id, a)
	})
}

// Due returns the UpdatedMS of each document in this region whose DueMS has passed, by id.
func (s *Store) Due(ctx context.Context, nowMS int64) (due map[string]int64, err error) {
	return sqlrows.Map[string, int64](ctx, barrier.Reading(s.db), s.dialect.Q("SELECT id, updated_ms FROM gateway_record WHERE due_ms BETWEEN 1 AND ?"), nowMS)
}
