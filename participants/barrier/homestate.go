package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"
)

// contact records what coordinators have told this process since it started.
type contact struct {
	// routed means that a coordinator has sent a call here and the fence has accepted it.
	routed atomic.Bool
	// announced marks the slots for which Homes has completed.
	announced [SlotCount]atomic.Bool
}

// IsHome reports whether this database is the home of a slot, as tx sees it. It takes no lock.
//
// A region that restarts after a failover has fence rows that still say home. In a deployment with several regions,
// confirmed is therefore false until a coordinator has announced the slot's home or routed a call to this process.
// It does not detect a failover that happens while the process is running.
func (b *Barrier) IsHome(ctx context.Context, tx *sql.Tx, slot int) (home, confirmed bool, err error) {
	var replica bool
	var epoch int64
	if err := tx.QueryRowContext(ctx, "SELECT copied, epoch FROM "+b.dialect.fence()+" WHERE slot = "+b.dialect.arg(1), slot).Scan(&replica, &epoch); err != nil {
		return false, false, fmt.Errorf("read the fence row of slot %d: %w", slot, err)
	}
	return !replica, epoch < RegionsFrom || b.contact.routed.Load() || b.contact.announced[slot].Load(), nil
}
