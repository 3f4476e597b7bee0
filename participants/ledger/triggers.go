package ledger

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// InstallTriggers adds the MySQL triggers that refuse changes to entries, if Migrate lacked the privilege for them.
// It logs a warning if this user lacks it too. The ledger works without them; they only guard against direct SQL.
func InstallTriggers(ctx context.Context, db *sql.DB, d barrier.Dialect, o Options) error {
	n, err := newNames(d, o.Schema)
	if err != nil || d != barrier.MySQL {
		return err
	}
	text, err := migrations.ReadFile("migrations/mysql_0003.sql")
	if err != nil {
		return err
	}
	for statement := range strings.SplitSeq(string(text), "-- next\n") {
		if !strings.HasPrefix(statement, "CREATE TRIGGER") {
			continue
		}
		_, err := db.ExecContext(ctx, n.text(statement))
		if triggerDenied(statement, err) {
			warnNoTriggers(err)
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// triggerDenied reports whether MySQL refused a trigger statement for lack of a privilege.
func triggerDenied(statement string, err error) bool {
	const needsSuperWithBinaryLog = 1419
	var refusal *mysql.MySQLError
	return (strings.HasPrefix(statement, "CREATE TRIGGER") || strings.HasPrefix(statement, "DROP TRIGGER")) &&
		errors.As(err, &refusal) && (refusal.Number == needsSuperWithBinaryLog || sqlformat.IsDenied(err))
}

func warnNoTriggers(cause error) {
	slog.Warn("the triggers that protect ledger entries from direct SQL were not installed; to add them, run lockstep-participants migrate "+
		"as a user with SUPER, or with log_bin_trust_function_creators=1", "cause", cause)
}
