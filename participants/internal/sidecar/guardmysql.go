package sidecar

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// This file deals with MySQL's privileges for triggers.

// ExplainTriggerError adds the remedy to the error of a statement from GuardStatements.
func ExplainTriggerError(err error) error {
	if sqlformat.NeedsTrustedCreators(err) {
		return fmt.Errorf("%w; set the server's variable log_bin_trust_function_creators to 1 for this command, or use an account with SUPER", err)
	}
	return err
}

// removalStatements fails if the triggers may be hidden. MySQL shows them only to a user with the privilege TRIGGER.
func (l *layout) removalStatements(ctx context.Context, db *sql.DB) ([]string, error) {
	if l.dialect.Dialect == barrier.MySQL && len(l.sql.Triggers) == 0 {
		// The server checks the privilege first, and then refuses the unknown column.
		_, err := db.ExecContext(ctx, "CREATE TRIGGER "+l.inSchema(guardPrefix+"probe")+" BEFORE DELETE ON "+l.sql.SQL()+" FOR EACH ROW SET @lockstep_probe = OLD.`lockstep: no such column`")
		if !sqlformat.IsUnknownMySQLColumn(err) {
			return nil, fmt.Errorf("this database user may not see the triggers of %q; use one with the privilege TRIGGER: %w", l.Table, ExplainTriggerError(err))
		}
	}
	return l.guardStatements(nil, anyRecords), nil
}
