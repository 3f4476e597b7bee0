package barrier

import (
	"context"
	"database/sql"
	"fmt"
)

// IsHome reports whether this database is the home of a slot, as tx sees it. It takes no lock.
func (b *Barrier) IsHome(ctx context.Context, tx *sql.Tx, slot int) (bool, error) {
	var replica bool
	if err := tx.QueryRowContext(ctx, "SELECT copied FROM "+b.dialect.fence()+" WHERE slot = "+b.dialect.arg(1), slot).Scan(&replica); err != nil {
		return false, fmt.Errorf("read the fence row of slot %d: %w", slot, err)
	}
	return !replica, nil
}
