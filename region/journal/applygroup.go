package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// applyGroup has batches of one origin that share their SQL statements. No two have a slot in common. A transaction belongs to
// one slot, so no batch reads what another writes, and the result equals that of applying them one by one.
type applyGroup []*applying

// groupBatches divides batches into groups, and keeps their order.
func groupBatches(turns []*turn) (groups []applyGroup) {
	for _, t := range turns {
		if len(groups) == 0 || slices.ContainsFunc(groups[len(groups)-1], t.w.excludes) {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], t.w)
	}
	return groups
}

func (w *applying) excludes(other *applying) bool {
	return w.b.Origin != other.b.Origin || slices.ContainsFunc(w.slots, func(n int) bool { return other.sorted[n] != nil })
}

func (g applyGroup) run(ctx context.Context, j *database, tx *sql.Tx) error {
	if err := g.lock(ctx, j, tx); err != nil {
		return err
	}
	for _, w := range g {
		for _, n := range w.slots {
			if err := w.checkEarlierSeals(ctx, tx, n); err != nil {
				return err
			}
		}
	}
	rows, err := j.knownRows(ctx, tx, g.gids())
	if err != nil {
		return fmt.Errorf("read the transactions: %w", err)
	}
	for _, w := range g {
		w.rows = rows
		for _, n := range w.slots {
			if err := w.chain(ctx, tx, n); err != nil {
				return err
			}
		}
	}
	return g.write(ctx, j, tx)
}

// lock locks the watermarks, and removes the events that are past a forced seal.
func (g applyGroup) lock(ctx context.Context, j *database, tx *sql.Tx) error {
	var slots []int
	for _, w := range g {
		slots = append(slots, w.slots...)
	}
	slices.Sort(slots)
	marks, err := j.lockMarks(ctx, tx, g[0].b.Origin, slots)
	if err != nil {
		return fmt.Errorf("lock the watermarks: %w", err)
	}
	for _, w := range g {
		for _, n := range w.slots {
			w.marks[n] = marks[n]
			w.seals[n] = w.a.sealsOf(n)
		}
		if err := w.bind(ctx, tx); err != nil {
			return err
		}
		for _, n := range w.slots {
			if err := w.diverge(ctx, tx, n); err != nil {
				return err
			}
		}
	}
	return nil
}

// gids returns the transactions that the group's new events decide or finish.
func (g applyGroup) gids() (gids [][]byte) {
	seen := map[txn.Gid]bool{}
	for _, w := range g {
		for n, events := range w.events {
			for _, e := range events {
				if e.Head.Seq > w.marks[n].Head.Seq && (e.Kind == record.KindDecision || e.Kind == record.KindFinish) && !seen[e.Gid] {
					seen[e.Gid] = true
					gids = append(gids, []byte(e.Gid))
				}
			}
		}
	}
	return gids
}

func (j *database) knownRows(ctx context.Context, tx *sql.Tx, gids [][]byte) (map[txn.Gid]*known, error) {
	found := map[txn.Gid]*known{}
	most := 500
	if j.d.single {
		most = 32 // The driver binds n arguments in n² steps.
	}
	for chunk := range slices.Chunk(gids, most) {
		query, args := j.selectByGid(chunk)
		err := sqlrows.Each(sqlconn.Joined(ctx), tx, query, args, func(rows *sql.Rows) error {
			var s stored
			if err := s.scan(rows.Scan); err != nil {
				return err
			}
			found[s.row.Gid] = &known{row: s.row, trimmed: s.body == 0}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (g applyGroup) write(ctx context.Context, j *database, tx *sql.Tx) error {
	var rows []*engine.Row
	var moved []record.Event
	var parked []Divergence
	var marks, offsets [][]any
	now := time.Now().UnixMilli()
	for _, w := range g {
		rows = append(rows, w.rowsNow()...)
		moved = append(moved, w.moved...)
		parked = append(parked, w.parked...)
		for _, n := range w.slots {
			w.res.Marks = append(w.res.Marks, *w.marks[n])
			if w.res.Applied > 0 || len(w.parked) > 0 {
				marks = append(marks, w.marks[n].values(now))
			}
		}
		if w.b.Offset >= 0 {
			offsets = append(offsets, []any{w.b.Origin, w.b.Part, w.b.Offset})
		}
	}
	ctx = sqlconn.Queued(ctx) // The commit reports a failure of these writes.
	if len(rows) > 0 {
		if err := j.d.insertIn(ctx, j, tx, rows); err != nil {
			return fmt.Errorf("write %d transactions: %w", len(rows), err)
		}
	}
	if err := j.putEvents(ctx, tx, moved); err != nil {
		return fmt.Errorf("write %d handover events: %w", len(moved), err)
	}
	const advance = "epoch = new(epoch), seq = new(seq), chain = new(chain), stopped = new(stopped), updated_at = new(updated_at)"
	if err := j.put(ctx, tx, markTable, "origin, slot", advance, marks); err != nil {
		return fmt.Errorf("write %d watermarks: %w", len(marks), err)
	}
	if err := j.park(ctx, tx, parked); err != nil {
		return fmt.Errorf("write %d divergences: %w", len(parked), err)
	}
	return j.put(ctx, tx, "lockstep_offset (origin, part, next_offset)", "origin, part", "next_offset = new(next_offset)", offsets)
}
