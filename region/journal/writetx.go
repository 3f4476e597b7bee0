package journal

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// writeLimits free the locks of a coordinator whose host has died. MySQL's pool sets them for each session.
var writeLimits = sqlconn.Limits{Idle: 2 * turnShared, LockWait: turnShared}

// awaitStandby logs a row lock if the transaction has written nothing. PostgreSQL then waits for the synchronous standby, which
// may lack the rows that a repeat has found: their own commit stopped waiting when its client gave up.
const awaitStandby = "SELECT 1 FROM lockstep_journal_version WHERE pg_current_xact_id_if_assigned() IS NULL LIMIT 1 FOR KEY SHARE"

// inTx runs work in a transaction. On nil, a synchronous standby has everything that work has written or found.
func (j *database) inTx(ctx context.Context, work func(*sql.Tx) error) (err error) {
	tx := &sqlconn.Tx{}
	if j.d.numbered {
		tx, err = sqlconn.BeginPostgres(ctx, j.write, nil, writeLimits)
	} else {
		tx.Tx, err = j.write.BeginTx(ctx, nil)
	}
	if err != nil {
		return err
	}
	defer tx.End()
	if err := work(tx.Tx); err != nil {
		return err
	}
	if j.d.numbered {
		if _, err := tx.ExecContext(sqlconn.Queued(ctx), awaitStandby); err != nil {
			return fmt.Errorf("make the commit wait for the standby: %w", err)
		}
	}
	return tx.Commit()
}
