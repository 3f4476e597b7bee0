package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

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

// bulkTable describes one of the tables beside the fence.
func (b *Barrier) bulkTable(name, columns string) *bulk.Table {
	dialect := bulk.Dialect{PostgreSQL: b.kind == PostgreSQL, MySQL: b.kind == MySQL}
	return &bulk.Table{Dialect: dialect, Name: b.beside(name), Columns: strings.Fields(columns)}
}
