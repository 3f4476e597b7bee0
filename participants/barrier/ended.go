package barrier

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file copies the rows of ended TCC branches to another region, in the order in which they were written.

const (
	// A page reads at most idsPerPage rows, and stops at endedPerPage ended branches.
	idsPerPage   = 100_000
	endedPerPage = 2000

	rowColumns = "trans_type, gid, branch_id, op, barrier_id, reason"
	// isLasting is the condition for the rows that only retention deletes. A try's row may go with its confirm; see replace.go.
	isLasting = "NOT (op = 'try' AND reason = 'try')"
)

// Key returns the row's branch.
func (r Row) Key() BranchKey { return BranchKey{Gid: r.Gid, Branch: r.BranchID} }

func (r *Row) fields() []any {
	return []any{&r.TransType, &r.Gid, &r.BranchID, &r.Op, &r.BarrierID, &r.Reason}
}

// Mark waits for the running calls of some slots, and returns the id of the newest row.
//
// Ids are not committed in order. A call takes its slots' locks before it gets an id, however, so every row of these slots
// that is committed later has a higher id than the mark.
func (b *Barrier) Mark(ctx context.Context, slots []int) (mark int64, err error) {
	err = (&cleaning{b: b, latest: true}).change(ctx, slots, func(tx *sql.Tx, _ *facts) error {
		return tx.QueryRowContext(ctx, "SELECT coalesce(max(id), 0) FROM "+b.Table()).Scan(&mark)
	})
	if err != nil {
		return 0, fmt.Errorf("mark the barrier rows of %d slots: %w", len(slots), err)
	}
	return mark, nil
}

// ReadEnded returns a page without its content, and the page's rows by account slot: all rows of each cancelled branch,
// and the stored confirm of each posted one. tx must read one snapshot, which begins after Mark has returned mark for the slots.
func (b *Barrier) ReadEnded(ctx context.Context, tx *sql.Tx, read history.Read, mark int64) (page history.Page, _ map[int][]Row, err error) {
	if page.From, err = b.resumeAt(ctx, tx, read, mark); err != nil {
		return page, nil, err
	}
	ended, through, err := b.indexedCancels(ctx, tx, page.From, mark-read.Window)
	if err != nil {
		return page, nil, err
	}
	if len(ended) < endedPerPage {
		var first int64
		query := "SELECT id FROM " + b.Table() + " WHERE id > " + b.dialect.arg(1) + " AND " + isLasting + " ORDER BY id LIMIT 1"
		if err := tx.QueryRowContext(ctx, query, through).Scan(&first); err != nil && !errors.Is(err, sql.ErrNoRows) {
			return page, nil, fmt.Errorf("find the barrier row after %d: %w", through, err)
		}
		// The last page goes past the mark, so that it has every posting of the snapshot.
		var newer []Row
		newer, through, err = b.rowsBetween(ctx, tx, through, first+idsPerPage, "(op = 'cancel' OR op = 'confirm' AND id > "+b.dialect.arg(3)+")", mark-read.Window)
		if err != nil {
			return page, nil, err
		}
		ended = append(ended, newer...)
		isFull := len(newer) == endedPerPage
		page.Last = first == 0 || through >= mark && !isFull
	}
	if page.Last {
		through = mark
	}
	through = min(through, mark) // Rows before a later one may still be uncommitted.
	if page.Through, err = b.cursorAt(ctx, tx, through); err != nil {
		return page, nil, err
	}
	bySlot, err := b.groupBySlot(ctx, tx, ended, read.Slots)
	return page, bySlot, err
}

// rowsBetween returns up to endedPerPage rows that match a condition, and the id up to which they are complete.
func (b *Barrier) rowsBetween(ctx context.Context, tx *sql.Tx, after, through int64, condition string, args ...any) (found []Row, _ int64, _ error) {
	query := fmt.Sprintf("SELECT %s, id FROM %s WHERE id > %s AND id <= %s AND %s ORDER BY id LIMIT %d",
		rowColumns, b.Table(), b.dialect.arg(1), b.dialect.arg(2), condition, endedPerPage)
	err := sqlrows.Each(ctx, tx, query, append([]any{after, through}, args...), func(rows *sql.Rows) error {
		var r Row
		var id int64
		err := rows.Scan(append(r.fields(), &id)...)
		found = append(found, r)
		if len(found) == endedPerPage {
			through = id
		}
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("read the barrier rows after %d: %w", after, err)
	}
	return found, through, nil
}

// resumeAt returns the id after which a read begins. It starts over if a cursor's row is not what it was.
func (b *Barrier) resumeAt(ctx context.Context, tx *sql.Tx, read history.Read, mark int64) (int64, error) {
	if len(read.After) == 0 || read.Window < 0 {
		return 0, fmt.Errorf("%w: a read needs a cursor and a window of at least 0", ErrInvalid)
	}
	from := mark
	if read.Rewind {
		from = max(0, mark-read.Window)
	}
	for _, cursor := range read.After {
		if now, err := b.cursorAt(ctx, tx, cursor.Row); err != nil || now != cursor {
			return 0, err
		}
		from = min(from, cursor.Row)
	}
	return from, nil
}

// cursorAt names the newest lasting row up to an id. While that row exists, every new row gets a higher id, even where ids are reused.
func (b *Barrier) cursorAt(ctx context.Context, tx *sql.Tx, id int64) (cursor history.Cursor, _ error) {
	var r Row
	err := tx.QueryRowContext(ctx, "SELECT "+rowColumns+", id FROM "+b.Table()+" WHERE id <= "+b.dialect.arg(1)+" AND "+isLasting+" ORDER BY id DESC LIMIT 1", id).Scan(append(r.fields(), &cursor.Row)...)
	if errors.Is(err, sql.ErrNoRows) {
		return history.Cursor{}, nil
	} else if err != nil {
		return cursor, fmt.Errorf("read barrier row %d: %w", id, err)
	}
	cursor.Anchor = r.Op + " " + r.BranchID + " " + r.Gid
	return cursor, nil
}

// groupBySlot keeps the rows whose accounts are in some slots, and adds the other rows of the cancelled branches.
func (b *Barrier) groupBySlot(ctx context.Context, tx *sql.Tx, ended []Row, slots []int) (map[int][]Row, error) {
	keys := make([]BranchKey, len(ended))
	for i, r := range ended {
		keys[i] = r.Key()
	}
	touched := map[BranchKey][]int{}
	err := bulk.Select(ctx, tx, b.touched, "SELECT gid, branch_id, slot FROM "+b.touched.Name+" WHERE gid "+bulk.Keys, nil, distinctGids(keys), func(rows *sql.Rows) error {
		var k BranchKey
		var slot int
		err := rows.Scan(&k.Gid, &k.Branch, &slot)
		if slices.Contains(slots, slot) {
			touched[k] = append(touched[k], slot)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the slots of %d branches: %w", len(keys), err)
	}
	var cancelled []BranchKey
	for _, r := range ended {
		if r.Op == OpCancel && touched[r.Key()] != nil {
			cancelled = append(cancelled, r.Key())
		}
	}
	others, err := b.rowsOfBranches(ctx, tx, cancelled)
	bySlot := map[int][]Row{}
	for _, r := range append(slices.DeleteFunc(others, func(r Row) bool { return r.Op != OpTry }), ended...) {
		for _, slot := range touched[r.Key()] {
			bySlot[slot] = append(bySlot[slot], r)
		}
	}
	return bySlot, err
}

func compareBranches(x, y BranchKey) int {
	return cmp.Or(cmp.Compare(x.Gid, y.Gid), cmp.Compare(x.Branch, y.Branch))
}

func distinctGids(keys []BranchKey) []string {
	gids := make([]string, len(keys))
	for i, k := range keys {
		gids[i] = k.Gid
	}
	slices.Sort(gids)
	return slices.Compact(gids)
}

// AtReplica runs work in a local transaction under the exclusive locks of some slots. It returns ErrStale if this database is
// the home of any of them, unless it is being recovered. work may run again after a deadlock.
func (b *Barrier) AtReplica(ctx context.Context, slots []int, work func(tx *sql.Tx) error) error {
	return (&cleaning{b: b, latest: true}).change(ctx, slots, func(tx *sql.Tx, f *facts) error {
		if i := slices.IndexFunc(slots, func(slot int) bool { return !f.fences[slot].copied }); i >= 0 {
			if recovering, err := b.Recovering(ctx, tx); err != nil {
				return err
			} else if !recovering {
				return fmt.Errorf("%w: slot %d has its home here", ErrStale, slots[i])
			}
		}
		return work(tx)
	})
}

// WriteEnded inserts the missing rows, which are given by account slot, and returns those. Call it in AtReplica.
//
// The try row of each cancel becomes a tombstone. Nothing else here records a copied cancel, so if its row were lost, a try row would
// look like an open try, and answer a late try with success.
func (b *Barrier) WriteEnded(ctx context.Context, tx *sql.Tx, bySlot map[int][]Row) ([]Row, error) {
	var all []Row
	var touched [][]any
	var cancelled []BranchKey
	for _, slot := range slices.Sorted(maps.Keys(bySlot)) {
		for _, r := range bySlot[slot] {
			if r.Op == OpCancel {
				cancelled = append(cancelled, r.Key())
			}
			all = append(all, r)
			touched = append(touched, []any{int64(slot), r.Gid, r.BranchID, ""})
		}
	}
	fresh, err := b.insertRows(ctx, tx, -1, all)
	if err != nil {
		return nil, fmt.Errorf("write %d barrier rows: %w", len(all), err)
	}
	if _, err := b.touched.InsertNew(ctx, tx, touched); err != nil {
		return nil, err
	}
	return fresh, b.tombstoneTries(ctx, tx, cancelled)
}

func (b *Barrier) tombstoneTries(ctx context.Context, tx *sql.Tx, cancelled []BranchKey) error {
	byBranch := map[string][]BranchKey{}
	for _, k := range cancelled {
		byBranch[k.Branch] = append(byBranch[k.Branch], k)
	}
	for _, branch := range slices.Sorted(maps.Keys(byBranch)) {
		for gids := range slices.Chunk(distinctGids(byBranch[branch]), opsAtOnce) {
			args := make([]any, 0, len(gids)+1)
			for _, gid := range gids {
				args = append(args, gid)
			}
			statement := "UPDATE " + b.Table() + " SET reason = 'cancel' WHERE op = 'try' AND reason = 'try' AND barrier_id = '01' AND gid IN " + b.tuples(1, len(gids)) +
				" AND branch_id = " + b.dialect.arg(len(gids)+1)
			if _, err := tx.ExecContext(ctx, statement, append(args, branch)...); err != nil {
				return fmt.Errorf("mark the tries of %d cancelled branches: %w", len(gids), err)
			}
		}
	}
	return nil
}
