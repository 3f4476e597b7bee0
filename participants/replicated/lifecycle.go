package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/lifecycle"
)

// migrateDefinitions sets up the replication of openings.
func (s *store) migrateDefinitions(ctx context.Context) error {
	s.definitions = &lifecycle.Store{Dialect: s.dialect, Prefix: "lockstep_", Participant: s.name, Receive: s.receiveOpening}
	return s.definitions.Migrate(ctx, s.barrier.DB())
}

// Definitions lets package branch replicate openings.
func (s *store) Definitions() *lifecycle.Store { return s.definitions }

// openEverywhere opens an account and queues the opening for the other regions.
func (s *store) openEverywhere(ctx context.Context, id, opening string) error {
	if _, err := s.definitions.Available(ctx, s.barrier.DB()); err != nil {
		return err
	}
	err := s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		if err := s.open(ctx, tx, id, opening); err != nil {
			return err
		}
		return s.definitions.Put(ctx, tx, lifecycle.Definition{Account: id, Revision: 1, Body: opening}, true)
	})
	if err != nil {
		return err
	}
	return s.definitions.Flush(ctx, s.barrier.DB(), id)
}

func (s *store) receiveOpening(ctx context.Context, tx *sql.Tx, d lifecycle.Definition, _ bool) error {
	if err := errors.Join(barrier.CheckID("account", d.Account, maxAccountBytes), s.table.normalize(&d.Body)); err != nil {
		return err
	}
	return s.open(ctx, tx, d.Account, d.Body)
}

// AccountProblems maps every account to the reason why its calls would fail, or to "". Package branch serves it.
func (s *store) AccountProblems(ctx context.Context, db *sql.DB) (_ map[string]string, err error) {
	tx, err := s.dialect.BeginRead(ctx, db)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	ids, err := selectIDs(ctx, tx, s.listQuery)
	if err != nil {
		return nil, fmt.Errorf("run Table.ListQuery: %w", err)
	}
	slices.Sort(ids)
	problems := map[string]string{}
	return problems, bulk.EachRow(ctx, tx, s.dialect.Q("SELECT id, slot, record, checksum FROM lockstep_account WHERE participant = ?"), []any{s.name}, func(rows *sql.Rows) error {
		var id, text string
		var n, checksum int64
		err := rows.Scan(&id, &n, &text, &checksum)
		problems[id] = ""
		if _, hasRow := slices.BinarySearch(ids, id); !hasRow || checksum != digest(id, n, text) {
			problems[id] = "it " + errDamaged.Error()
		}
		return err
	})
}
