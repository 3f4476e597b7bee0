package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// probeRow is the row of lockstep_store that CheckWritable changes. It is no lane, so no coordinator requires it.
const probeRow = "probe"

// CheckWritable commits a write that moves no money. Like a call, it waits for a synchronous standby.
func (b *Barrier) CheckWritable(ctx context.Context) error {
	result, err := b.db.ExecContext(ctx, "UPDATE "+b.storeTable.Name+" SET commits = commits + 1 WHERE name = '"+probeRow+"'")
	if errors.Is(b.storeError("write", err), ErrNoStoreTable) { // A read-only server still refuses this.
		_, err = b.db.ExecContext(ctx, "UPDATE "+b.dialect.fence()+" SET epoch = epoch WHERE 1 = 0")
	} else if err == nil {
		err = b.addProbeRow(ctx, result)
	}
	if err != nil {
		return fmt.Errorf("the participant cannot write to its database: %w", err)
	}
	return nil
}

func (b *Barrier) addProbeRow(ctx context.Context, update sql.Result) error {
	if updated, err := update.RowsAffected(); err != nil || updated > 0 {
		return err
	}
	_, err := b.db.ExecContext(ctx, b.insertNew("store (name, commits, written_ms, detail)", b.tuples(1, 4)), probeRow, 1, 0, "")
	return err
}
