package ledger

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// This file indexes accounts by slot on PostgreSQL, so that a handover does not read every account for each slot.
// The index is optional and changes no row, so it is not a numbered migration.

// slotFunction computes barrier.SlotOf. Modulo 1,024, FNV-1a needs only the low ten bits of its offset and prime.
const slotFunction = `CREATE OR REPLACE FUNCTION {p}slot_of(id text) RETURNS int LANGUAGE plpgsql IMMUTABLE STRICT PARALLEL SAFE AS $$
DECLARE
	opening int := strpos(id, '{');
	size int := strpos(substr(id, opening + 1), '}') - 1;
	tag bytea := convert_to(CASE WHEN opening > 0 AND size > 0 THEN substr(id, opening + 1, size) ELSE id END, 'UTF8');
	hash int := 805;
BEGIN
	FOR i IN 0 .. length(tag) - 1 LOOP
		hash := ((hash # get_byte(tag, i)) * 435) & 1023;
	END LOOP;
	RETURN hash;
END $$`

const (
	slotIndex = "{i}account_slot ON {p}account ({p}slot_of(id)) WHERE shard = 0"
	// maxRowsToIndex bounds the table that Migrate indexes, because payments wait meanwhile.
	maxRowsToIndex = 100_000
)

func hasSlotIndex(ctx context.Context, q Querier, n names) (found bool, err error) {
	if n.dialect != barrier.PostgreSQL {
		return false, nil
	}
	err = q.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM pg_index WHERE indexrelid = to_regclass($1) AND indisvalid)", n.text("{p}account_slot")).Scan(&found)
	return found, err
}

// createSlotIndex only warns if the table is large or the database user may not change it.
func createSlotIndex(ctx context.Context, db *sql.DB, n names) error {
	if found, err := hasSlotIndex(ctx, db, n); found || err != nil || n.dialect != barrier.PostgreSQL {
		return err
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	var rows int
	_, err = tx.ExecContext(ctx, n.text("SELECT pg_advisory_xact_lock({lock}, -1); "+slotFunction))
	if err == nil {
		err = tx.QueryRowContext(ctx, n.q("SELECT count(*) FROM (SELECT 1 FROM {p}account LIMIT ?) first_rows"), maxRowsToIndex+1).Scan(&rows)
	}
	if err == nil && rows <= maxRowsToIndex {
		_, err = tx.ExecContext(ctx, n.text("CREATE INDEX IF NOT EXISTS "+slotIndex))
	}
	switch {
	case sqlformat.IsDenied(err):
		slog.Warn("handovers are slow without the index of accounts by slot; run the migration as the tables' owner", "err", err)
		return tx.Rollback()
	case err != nil:
		return errors.Join(err, tx.Rollback())
	case rows > maxRowsToIndex:
		slog.Warn("handovers are slow without the index of accounts by slot; create it", "sql", n.text("CREATE INDEX CONCURRENTLY "+slotIndex))
	}
	return tx.Commit()
}
