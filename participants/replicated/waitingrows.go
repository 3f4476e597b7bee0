package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file lets a row that SQL rejects wait under Table.Projection, while its record takes every posting.
//
// The table lockstep_waiting lists those accounts, and their calls use only the record. A listing changes only in a transaction that
// writes the record, so it is as current as the row. A lost listing leaves ordinary drift.

const (
	waitingPerPage   = 100
	maxWaitingListed = 1000
	// unreported is the cause of a closed account whose row a recovery has yet to insert. No payment depends on that row.
	// It is also that of a projection.ErrEarly until the first retry.
	unreported = ""
)

// migrateWaiting leaves s.waiting nil if the database user may not use the table.
func (s *store) migrateWaiting(ctx context.Context) error {
	if s.projection == nil {
		return nil
	}
	db := s.barrier.DB()
	err := s.dialect.Migrate(ctx, db, `CREATE TABLE IF NOT EXISTS lockstep_waiting (participant varchar(64) NOT NULL, account varchar(128) NOT NULL,
		cause text NOT NULL, PRIMARY KEY (participant, account))`)
	for _, probe := range []string{"INSERT INTO lockstep_waiting SELECT * FROM lockstep_waiting", "UPDATE lockstep_waiting SET cause = cause", "DELETE FROM lockstep_waiting"} {
		if err == nil {
			_, err = db.ExecContext(ctx, probe+" WHERE 1 = 0")
		}
	}
	switch {
	case err == nil:
		s.waiting = &bulk.Table{Dialect: s.records.Dialect, Name: "lockstep_waiting", Columns: []string{"participant", "account", "cause"}, KeyColumns: 2}
	case sqlformat.IsDenied(err):
		slog.Warn("a row that the database rejects cannot wait, so it keeps this region from rejoining; start once as a user who may create tables, and grant access to lockstep_waiting", "err", err)
	default:
		return fmt.Errorf("set up lockstep_waiting: %w", err)
	}
	return nil
}

// listing is an account's row in lockstep_waiting, or the zero value.
type listing struct {
	waits bool
	cause string
}

func (s *store) listings(ctx context.Context, tx *sql.Tx, ids []string) (map[string]listing, error) {
	found := map[string]listing{}
	if s.waiting == nil || len(ids) == 0 {
		return found, nil
	}
	err := bulk.Select(ctx, tx, s.waiting, "SELECT account, cause FROM lockstep_waiting WHERE participant = ? AND account "+bulk.Keys, []any{s.name}, ids, func(rows *sql.Rows) error {
		var id, cause string
		err := rows.Scan(&id, &cause)
		found[id] = listing{true, cause}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the listings of %d accounts in lockstep_waiting: %w", len(ids), err)
	}
	return found, nil
}

// excuseRows lets the record stand in for each of some loaded accounts' rows that waits or is deleted.
func (b *batch) excuseRows(ctx context.Context, ids []string) error {
	listings, err := b.store.listings(ctx, b.tx, ids)
	if err != nil {
		return err
	}
	for _, id := range ids {
		a := b.accounts[id]
		if a.listing = listings[id]; a.waits || b.store.isDeleted(a.record, a.storedRow) {
			a.row = a.Current
		}
	}
	return nil
}

// writesRow reports whether the batch must store the account's row.
func (a *account) writesRow() bool {
	wasNeverInserted := a.isRetried && a.cause == unreported
	return a.row != a.storedRow && (wasNeverInserted || !a.store.isDeleted(a.record, a.storedRow))
}

// writeRows stores rows, and brings the listings of the changed accounts up to date.
func (b *batch) writeRows(ctx context.Context, changed []*account, rows []rowChange) (err error) {
	if b.rejected, err = b.store.table.writeAll(ctx, b.tx, b.values, rows); err != nil {
		return err
	}
	for _, a := range changed {
		if err := errors.Join(a.updateListing(ctx), a.repeatPosted(ctx)); err != nil {
			return fmt.Errorf("the row of account %q: %w", a.id, err)
		}
	}
	return nil
}

func (a *account) updateListing(ctx context.Context) error {
	rejection, isDeleted := a.rejected[a.id], a.store.isDeleted(a.record, a.storedRow)
	switch {
	case rejection != nil && isDeleted:
		return a.list(ctx, unreported)
	case errors.Is(rejection, projection.ErrEarly) && a.cause == unreported && !a.isRetried:
		return a.list(ctx, unreported)
	case rejection != nil:
		return a.list(ctx, rejection.Error())
	case !a.waits:
		return nil
	case a.isRetried || !isDeleted:
		return a.unlist(ctx)
	case a.stored.Closed:
		return nil
	}
	// The closing has arrived. A recovery's source has the row, whose parent may be recovered later.
	isRecovering, err := a.store.barrier.Recovering(ctx, a.tx)
	if err != nil {
		return err
	}
	if isRecovering {
		return a.list(ctx, unreported)
	}
	return a.unlist(ctx)
}

func (a *account) list(ctx context.Context, cause string) error {
	isQuiet := a.store.initial != "" && cause == unreported
	wasQuiet := a.store.initial != "" && a.cause == unreported
	if (!a.waits || wasQuiet) && !isQuiet {
		slog.Warn("the database rejects a row, whose record keeps the committed values; remove the cause", "table", a.store.name, "account", a.id, "cause", cause)
	}
	if a.store.waiting == nil {
		return nil
	}
	cause = strings.ReplaceAll(strings.ToValidUTF8(fmt.Sprintf("%.600s", cause), "?"), "\x00", "?")
	return a.store.waiting.Upsert(ctx, a.tx, [][]any{{a.store.name, a.id, cause}})
}

func (a *account) unlist(ctx context.Context) error {
	return bulk.Exec(ctx, a.tx, a.store.dialect.Q("DELETE FROM lockstep_waiting WHERE participant = ? AND account = ?"), a.store.name, a.id)
}

// repeatPosted passes the stored postings of a row that was missing to Table.Posted, which has skipped what needs the row.
func (a *account) repeatPosted(ctx context.Context) error {
	isInserted := a.storedRow == "" && a.writesRow() && a.rejected[a.id] == nil
	if !isInserted || a.Postings == 0 || a.store.projection == nil || !a.store.projection.PostedNeedsRow() {
		return nil
	}
	var stored []entry
	err := a.store.eachEntry(ctx, a.tx, "AND account = ? AND "+a.store.accountState(posted), []any{a.id, posted}, func(e entry) {
		if !e.damaged {
			stored = append(stored, e)
		}
	})
	if err != nil {
		return fmt.Errorf("read the postings: %w", err)
	}
	return a.reportPosted(ctx, stored)
}

// WaitingRows serves package branch. It returns the first accounts whose rows wait, with the causes.
func (s *store) WaitingRows(ctx context.Context) (found []barrier.Block, _ error) {
	if s.waiting == nil {
		return nil, nil
	}
	query := s.dialect.Q(fmt.Sprint("SELECT account, cause FROM lockstep_waiting WHERE participant = ? AND cause <> ? ORDER BY account LIMIT ", maxWaitingListed))
	err := sqlrows.Each(ctx, barrier.Reading(s.barrier.DB()), query, []any{s.name, unreported}, func(rows *sql.Rows) error {
		var row barrier.Block
		err := rows.Scan(&row.Account, &row.Cause)
		row.Slot = barrier.SlotOf(row.Account)
		found = append(found, row)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list the waiting rows: %w", err)
	}
	return found, nil
}
