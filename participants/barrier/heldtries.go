package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Snapshots above smallSnapshotBytes may have a slot's whole history. Beyond largeSnapshotsBytesMax of them, a scan is cheaper.
const (
	smallSnapshotBytes     = 1 << 10
	largeSnapshotsBytesMax = 2 << 20
)

// HeldTries is Tries without a scan of the barrier's table, for a participant whose every try leaves a hold.
// held must have the branch of each hold, and must be read before the call.
//
// A hold ends with its confirm or cancel, or leaves with its slot. In that case the same local transaction stores the try's row in a
// snapshot. Snapshots are read after the holds, so a try is found even if its slot leaves meanwhile. Recovery needs such a try
// if the region that received its hold has failed.
func (b *Barrier) HeldTries(ctx context.Context, slots []int, held []BranchKey) ([]Try, error) {
	return b.tries(ctx, slots, func(ctx context.Context, asked map[int]bool) (gids []any, _ error) {
		var large int64
		query := fmt.Sprintf("SELECT coalesce(sum(length(snapshot)), 0) FROM %s WHERE length(snapshot) > %d", b.beside("released"), smallSnapshotBytes)
		if err := b.db.QueryRowContext(ctx, query).Scan(&large); err != nil {
			return nil, fmt.Errorf("measure the released slots: %w", err)
		}
		if large > largeSnapshotsBytesMax {
			return b.open(ctx, asked)
		}
		released, err := b.releasedTries(ctx, "")
		if err != nil {
			return nil, fmt.Errorf("read the released slots: %w", err)
		}
		seen := map[string]bool{}
		for _, k := range append(released, held...) {
			if asked[SlotOf(k.Gid)] && !seen[k.Gid] {
				seen[k.Gid] = true
				gids = append(gids, k.Gid)
			}
		}
		return gids, nil
	})
}

// releasedTries returns the tries that were open when their slots were released or demoted.
func (b *Barrier) releasedTries(ctx context.Context, where string) (open []BranchKey, _ error) {
	err := sqlrows.Each(ctx, b.db, "SELECT snapshot FROM "+b.beside("released")+where, nil, func(rows *sql.Rows) (err error) {
		var raw []byte
		if err := rows.Scan(&raw); err != nil {
			return err
		}
		if raw, err = unpacked(raw); err != nil {
			return err
		}
		var s snapshot
		if err := json.Unmarshal(raw, &s); err != nil {
			return err
		}
		ended := map[BranchKey]bool{}
		for _, r := range s.Rows {
			k := BranchKey{Gid: r.Gid, Branch: r.BranchID}
			ended[k] = ended[k] || r.Op == OpConfirm || r.Op == OpCancel
		}
		for k := range ended {
			if !ended[k] {
				open = append(open, k)
			}
		}
		return nil
	})
	return open, err
}
