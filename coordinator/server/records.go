package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/format"
)

// records are what a region has under way, for drift.
type records struct {
	store   engine.Store
	journal engine.Journal
}

// live says whether the store has a record of a transaction. One that cannot be read, or that contradicts the journal's decision, is
// record.ErrCorrupt.
func (r records) live(ctx context.Context, gid string) (bool, error) {
	// It may be decided, and journaled, just after it was read here: it contradicts only if it does once more.
	for range 2 {
		raw, err := r.store.Get(ctx, txn.Gid(gid))
		if raw == nil || err != nil {
			return false, err
		}
		tx, err := record.Decode(raw)
		if err != nil {
			return true, err
		}
		against, err := r.journal.Contradicted(ctx, map[txn.Gid][]byte{txn.Gid(gid): tx.Closed})
		if err != nil || len(against) == 0 {
			return true, err
		}
	}
	return true, fmt.Errorf("%w: the record of %q contradicts its decision in the journal", record.ErrCorrupt, gid)
}

// liveIn calls each for all transactions of a slot for which live has no error.
func (r records) liveIn(ctx context.Context, n int, each func(gid string)) error {
	closed := map[txn.Gid][]byte{}
	if err := r.store.Load(ctx, n, func(gid txn.Gid, raw []byte) error {
		if tx, err := record.Decode(raw); err == nil {
			closed[gid] = tx.Closed
		} else if format.MustKeep(err) {
			return fmt.Errorf("transaction %q: %w", string(gid), err)
		}
		return nil
	}); err != nil {
		return err
	}
	against, err := r.journal.Contradicted(ctx, closed)
	if err != nil {
		return err
	}
	for _, gid := range against {
		if _, err := r.live(ctx, string(gid)); errors.Is(err, record.ErrCorrupt) {
			delete(closed, gid)
		} else if err != nil {
			return err
		}
	}
	for gid := range closed {
		each(string(gid))
	}
	return nil
}
