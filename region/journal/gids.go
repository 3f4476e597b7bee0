package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

const (
	gidsPerPage    = 1000
	gidPageTimeout = 30 * time.Second
)

// Gids implements engine.Journal. It sees at least the rows that were acknowledged before the call.
func (j *database) Gids(ctx context.Context, each func(txn.Gid)) error {
	return j.gidPages(ctx, func(after gidPosition) (string, []any) { return "id > ? ORDER BY id", []any{after.id} }, func(page []txn.Gid) {
		for _, gid := range page {
			each(gid)
		}
	})
}

// SlotGids reads the gids of slot n in pages. It holds no connection while page runs.
func (j *database) SlotGids(ctx context.Context, n int, page func([]txn.Gid)) error {
	return j.gidPages(ctx, func(after gidPosition) (string, []any) {
		// Each region numbers its own decisions, so the id breaks ties.
		return "slot = ? AND decision_seq >= ? AND (decision_seq > ? OR id > ?) ORDER BY decision_seq, id", []any{n, after.seq, after.seq, after.id}
	}, page)
}

// SlotExceeds reports whether slot n has more than some rows. It reads at most one more index entry than that.
func (j *database) SlotExceeds(ctx context.Context, n, rows int) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, gidPageTimeout)
	defer cancel()
	var seq int64
	err := j.read.QueryRowContext(ctx, j.d.bind("SELECT decision_seq FROM lockstep_journal WHERE slot = ? ORDER BY decision_seq LIMIT 1 OFFSET ?"), n, rows).Scan(&seq)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, fmt.Errorf("count the rows of slot %d in the journal at %s: %w", n, j.where, err)
	}
	return err == nil, nil
}

type gidPosition struct{ seq, id int64 }

func (j *database) gidPages(ctx context.Context, where func(gidPosition) (string, []any), page func([]txn.Gid)) error {
	position := gidPosition{math.MinInt64, math.MinInt64}
	for {
		clause, args := where(position)
		gids, err := j.gidPage(ctx, clause, args, &position)
		if err != nil {
			return fmt.Errorf("read the gids of the journal at %s: %w", j.where, err)
		}
		if page(gids); len(gids) < gidsPerPage {
			return nil
		}
	}
}

func (j *database) gidPage(ctx context.Context, clause string, args []any, last *gidPosition) ([]txn.Gid, error) {
	ctx, cancel := context.WithTimeout(ctx, gidPageTimeout)
	defer cancel()
	return sqlrows.Collect(ctx, j.read, j.d.bind(fmt.Sprintf("SELECT decision_seq, id, gid FROM lockstep_journal WHERE %s LIMIT %d", clause, gidsPerPage)), args,
		func(rows *sql.Rows, gid *txn.Gid) error { return rows.Scan(&last.seq, &last.id, (*string)(gid)) })
}
