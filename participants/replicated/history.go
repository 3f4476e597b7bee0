package replicated

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file sets up the tables of format 3, and routes the requests of package region/history.

type historyTables struct{ slots, cursors, checkpoints, outcomes *bulk.Table }

// migrateHistory creates the tables. Until the database is in format 3, a user who may not use them works without them.
func (s *store) migrateHistory(ctx context.Context) error {
	db := s.barrier.DB()
	err := s.dialect.Migrate(ctx, db,
		`CREATE TABLE IF NOT EXISTS lockstep_slot (participant varchar(64) NOT NULL, slot int NOT NULL, settled bigint NOT NULL,
			held bigint NOT NULL, counts bigint NOT NULL, PRIMARY KEY (participant, slot))`,
		`CREATE TABLE IF NOT EXISTS lockstep_cursor (participant varchar(64) NOT NULL, slot int NOT NULL, source varchar(64) NOT NULL,
			row_id bigint NOT NULL, anchor varchar(320) NOT NULL, released bigint NOT NULL, PRIMARY KEY (participant, slot, source))`,
		`CREATE TABLE IF NOT EXISTS lockstep_checkpoint (id varchar(22) PRIMARY KEY, folded bigint NOT NULL, folds bigint NOT NULL, checksum bigint NOT NULL)`,
		`CREATE TABLE IF NOT EXISTS lockstep_outcome (id varchar(22) PRIMARY KEY, branches text NOT NULL)`)
	table := func(name string, keyColumns int, columns ...string) *bulk.Table {
		last, list := columns[len(columns)-1], strings.Join(columns, ", ")
		for _, statement := range []string{"UPDATE " + name + " SET " + last + " = " + last, "INSERT INTO " + name + " (" + list + ") SELECT " + list + " FROM " + name} {
			if err == nil {
				_, err = db.ExecContext(ctx, statement+" WHERE 1 = 0")
			}
		}
		return &bulk.Table{Dialect: s.records.Dialect, Name: name, Columns: columns, KeyColumns: keyColumns}
	}
	tables := &historyTables{
		slots:       table("lockstep_slot", 2, "participant", "slot", "settled", "held", "counts"),
		cursors:     table("lockstep_cursor", 3, "participant", "slot", "source", "row_id", "anchor", "released"),
		checkpoints: table("lockstep_checkpoint", 1, "id", "folded", "folds", "checksum"),
		outcomes:    table("lockstep_outcome", 1, "id", "branches"),
	}
	switch {
	case err == nil:
		s.history = tables
		s.barrier.UseEntries(s.name, s.replacing.Load)
		return errors.Join(s.readFormat(ctx), s.barrier.IndexCancels(ctx))
	case sqlformat.IsDenied(err) && s.marker().Check(ctx, format.CompactReplicated) == nil:
		slog.Warn("history is not compacted, and handovers carry all of it; run the migration and grant access to "+historyTableNames, "err", err)
	default:
		return fmt.Errorf("set up %s: %w", historyTableNames, err)
	}
	return nil
}

const historyTableNames = "lockstep_slot, lockstep_cursor, lockstep_checkpoint and lockstep_outcome"

// markFolded makes older releases refuse the database. They would neither update the digests nor see the compacted branches.
func (s *store) markFolded(ctx context.Context) error {
	return s.raiseFormat(ctx, format.FoldedReplicated)
}

func (s *store) raiseFormat(ctx context.Context, f format.Format) error {
	if s.history == nil {
		return errors.New("the database user needs access to " + historyTableNames)
	}
	err := s.marker().Raise(ctx, f)
	if sqlformat.IsDenied(err) || sqlformat.IsMissingTable(err) || errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("%w: grant SELECT and UPDATE on lockstep_format: %w", barrier.ErrRefused, err)
	}
	return err
}

// KeepsHistory tells package branch that ServeHistory and ReleaseLive can be used.
func (s *store) KeepsHistory() bool { return s.history != nil }

// ServeHistory answers a request of package region/history.
func (s *store) ServeHistory(ctx context.Context, action string, body io.Reader) (any, error) {
	switch action {
	case history.DoEnable:
		return serve(ctx, io.MultiReader(body, strings.NewReader(" null")), s.enable) // The body is optional.
	case history.DoCompact:
		return serve(ctx, body, s.compactHistory)
	case history.DoCursors:
		return serve(ctx, body, s.replicaCursors)
	case history.DoRead:
		return serve(ctx, body, s.readPage)
	case history.DoWrite:
		return serve(ctx, body, s.writePage)
	case history.DoBuckets:
		return serve(ctx, body, s.buckets)
	case history.DoTerms:
		return serve(ctx, body, s.terms)
	case history.DoExport:
		return serve(ctx, body, s.exportRecords)
	case history.DoReleased:
		return serve(ctx, body, s.liveReleases)
	case history.DoAdopt:
		return serve(ctx, body, s.adoptAll)
	case history.DoImport:
		return serve(ctx, body, s.importRecords)
	case history.DoReadAccount:
		return serve(ctx, body, s.readAccountPage)
	case history.DoWriteAccount:
		return serve(ctx, body, s.writeAccountPage)
	case history.DoRestoreHolds:
		return serve(ctx, body, s.restoreReleasedHolds)
	case history.DoUnblock:
		return serve(ctx, body, s.unblockIfEqual)
	case history.DoReadOutcomes:
		return serve(ctx, body, s.readOutcomes)
	case history.DoWriteOutcomes:
		return serve(ctx, body, s.mergeOutcomes)
	case history.DoRestore:
		return serve(ctx, body, s.restoreAccounts)
	case history.DoListRows, history.DoRowStates, history.DoReadRows, history.DoWriteRows:
		return s.serveHistoryTables(ctx, action, body)
	}
	return nil, fmt.Errorf("%w: do: %.40q is not an action", barrier.ErrInvalid, action)
}

func serve[Request, Answer any](ctx context.Context, body io.Reader, f func(context.Context, Request) (Answer, error)) (any, error) {
	var request Request
	if err := json.NewDecoder(body).Decode(&request); err != nil {
		return nil, fmt.Errorf("%w: body: %w", barrier.ErrInvalid, err)
	}
	return f(ctx, request)
}

// inSnapshot runs reads that see one state of the database, and delay no call.
func (s *store) inSnapshot(ctx context.Context, read func(tx *sql.Tx) error) (err error) {
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return fmt.Errorf("begin to read: %w", err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	return read(tx)
}

func slotKeys(slots []int) []int64 {
	keys := make([]int64, len(slots))
	for i, slot := range slots {
		keys[i] = int64(slot)
	}
	return keys
}
