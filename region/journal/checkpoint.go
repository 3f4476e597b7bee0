package journal

import (
	"context"
	"database/sql"
	"fmt"
	"time"
)

const (
	// checkpointEvery is how often SQLite's write-ahead log is taken into the file. A checkpoint copies pages and waits for the disk: a
	// small one takes tens of milliseconds.
	checkpointEvery = 5 * time.Second
	// checkpointRest is how many pages are left in the log, so that it may grow, before the writers are held up for it.
	checkpointRest = 1000
)

// checkpoints takes SQLite's write-ahead log into the file beside the writers, until ctx ends. By itself SQLite has the writer do it that
// finds the log too long, which holds up all that is decided and applied for some tenths of a second. What goes wrong here is left to that.
func (j *database) checkpoints(ctx context.Context) {
	tick := time.NewTicker(checkpointEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			_ = j.checkpoint(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// checkpoint takes the log into the file while others write. The log begins anew only where nothing is left in it: under constant load
// something always is, so that a second checkpoint, which has only that to copy, has the writers wait.
func (j *database) checkpoint(ctx context.Context) error {
	pages, err := passive(ctx, j.read)
	if err != nil || pages < checkpointRest {
		return err
	}
	_, err = passive(ctx, j.write)
	return err
}

// passive copies what no reader is in the way of, and says how many pages the log has.
func passive(ctx context.Context, db *sql.DB) (pages int, err error) {
	var busy, copied int
	if err := db.QueryRowContext(ctx, "PRAGMA wal_checkpoint(PASSIVE)").Scan(&busy, &pages, &copied); err != nil {
		return 0, fmt.Errorf("checkpoint: %w", err)
	}
	return pages, nil
}
