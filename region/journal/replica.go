package journal

import (
	"context"
	"fmt"
)

// RequirePrimary fails if the journal's server is a standby or a read-only replica. Such a server may not have replayed all that it has received.
func (j *database) RequirePrimary(ctx context.Context) error {
	if !j.OnServer() {
		return nil
	}
	query := "SELECT CONCAT(@@global.read_only) NOT IN ('0', 'OFF')"
	if j.d == postgresDialect {
		query = "SELECT pg_is_in_recovery()"
	}
	var standby bool
	if err := j.read.QueryRowContext(ctx, query).Scan(&standby); err != nil {
		return fmt.Errorf("read the role of the journal's server at %s: %w", j.where, err)
	}
	if standby {
		return fmt.Errorf("the journal at %s is on a read-only standby, which may lag; promote it, or connect to the primary", j.where)
	}
	return nil
}
