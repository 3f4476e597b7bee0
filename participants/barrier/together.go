package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// This file has what the dialects and the SDK share to handle many calls with a fixed number of statements.

// MemberErrors lets Work.All answer each member of its set, in the set's order. A member with an error must have written nothing.
// The work of the others stands, and no member runs again.
type MemberErrors []error

func (e MemberErrors) Error() string { return fmt.Sprintf("the results of %d calls", len(e)) }

// wanted returns the ops of the rows that a member writes.
func (m *member) wanted() []string {
	if m.undone == "" {
		return []string{m.op}
	}
	return []string{m.undone, m.op}
}

// add records a row of the member's branch. inserted means that this transaction wrote it.
func (own *found) add(m *member, op, reason string, inserted bool) {
	if own.rows == nil {
		own.rows = map[string]string{}
	}
	own.rows[op] = reason
	own.first = own.first || inserted && op == m.op
	own.tombstone = own.tombstone || inserted && op == m.undone
}

func (own *found) has(op string) bool {
	_, ok := own.rows[op]
	return ok
}

// complete checks that every fence and every wanted row was found, and drops the rows that must not affect a judgement.
func (f *facts) complete(locks []lock, members []member) error {
	for _, l := range locks {
		if _, ok := f.fences[l.slot]; !ok {
			return fmt.Errorf("no fence row of slot %d: %w", l.slot, sql.ErrNoRows)
		}
	}
	for i := range members {
		m, own := &members[i], &f.members[i]
		for _, op := range m.wanted() {
			if _, ok := own.rows[op]; !ok {
				return fmt.Errorf("the %s row of branch %s of %s was written concurrently", op, m.branch, m.gid)
			}
		}
		if own.first && !m.needRows {
			own.rows = nil
		}
	}
	return nil
}

// raiseFences raises the exclusively locked fence rows that are below their lock's epoch.
func raiseFences(ctx context.Context, tx *sql.Tx, d dialect, locks []lock, f *facts) error {
	raised := map[int64][]int{} // by epoch
	for _, l := range locks {
		if l.exclusive && l.epoch > f.fences[l.slot].epoch {
			raised[l.epoch] = append(raised[l.epoch], l.slot)
		}
	}
	for epoch, slots := range raised {
		if err := updateFences(ctx, tx, d, "epoch = "+d.arg(1), slots, epoch); err != nil {
			return fmt.Errorf("raise %d slots: %w", len(slots), err)
		}
	}
	return nil
}

// doAgain runs the calls whose branches were already in a batch as the next batch. After timeouts, many calls are such repeats.
func (b *Barrier) doAgain(ctx context.Context, within time.Duration, calls []*Call, again []int, results []Result, work Work) {
	if len(again) == 0 {
		return
	}
	own := make([]*Call, len(again))
	for n, i := range again {
		calls[i].calls--
		own[n] = calls[i]
	}
	rest := Work{LockWait: work.LockWait, Failed: work.Failed, One: func(n int, tx *sql.Tx) error { return work.One(again[n], tx) }}
	if work.Set != nil {
		rest.Set = func(n int) int { return work.Set(again[n]) }
		rest.All = func(set []int, tx *sql.Tx) error {
			original := make([]int, len(set))
			for k, n := range set {
				original[k] = again[n]
			}
			return work.All(original, tx)
		}
	}
	for n, result := range b.DoWork(ctx, within, own, rest) {
		results[again[n]] = result
	}
}

// forgetAll takes back the rows of the failed members. Only PostgreSQL gets one statement: on MySQL, that could lock other rows.
func (b *Barrier) forgetAll(ctx context.Context, tx *sql.Tx, members []member, f *facts, failed []int) error {
	var keys [][]any
	for _, n := range failed {
		m, own := &members[n], &f.members[n]
		if b.kind != PostgreSQL {
			if err := b.forget(ctx, tx, m, own); err != nil {
				return err
			}
			continue
		}
		if own.first && !own.deferred {
			keys = append(keys, m.rowKey(m.op))
		}
		if own.tombstone {
			keys = append(keys, m.rowKey(m.undone))
		}
	}
	n, err := b.rows().Delete(ctx, tx, rowKeyColumns, keys)
	if err == nil && n != len(keys) {
		err = fmt.Errorf("took back %d barrier rows instead of %d", n, len(keys))
	}
	return err
}

// rows describes the barrier's own table.
func (b *Barrier) rows() *bulk.Table {
	if p, ok := b.dialect.(postgres); ok {
		return p.rows // It knows how the table has grown.
	}
	return rowTable(b.touched.Dialect, b.Table())
}

// bulkTable describes one of the tables beside the fence.
func (b *Barrier) bulkTable(name, columns string) *bulk.Table {
	dialect := bulk.Dialect{PostgreSQL: b.kind == PostgreSQL, MySQL: b.kind == MySQL}
	return &bulk.Table{Dialect: dialect, Name: b.beside(name), Columns: strings.Fields(columns)}
}
