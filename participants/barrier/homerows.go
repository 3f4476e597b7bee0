package barrier

import (
	"bytes"
	"compress/gzip"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file is how barrier rows travel with their accounts. A slot may have had a hundred thousand of them since the last cleaning, and
// nobody pays from its accounts until they are in place: they are written many at once.

// rowsOf reads the barrier rows of the branches that touched a slot's accounts. None is left out, however long ago its branch ended:
// a copy has the row of what was applied to it and not the try's, which a client's late repeat must meet. Cleaning ends them.
func (b *Barrier) rowsOf(ctx context.Context, tx *sql.Tx, slot int) ([]Row, error) {
	out, err := sqlrows.Collect(ctx, tx, "SELECT r.trans_type, r.gid, r.branch_id, r.op, r.barrier_id, r.reason FROM "+b.beside("touched")+" t JOIN "+b.dialect.table()+
		" r ON r.gid = t.gid AND r.branch_id = t.branch_id WHERE t.slot = "+b.dialect.arg(1)+" ORDER BY r.id", []any{slot}, func(rows *sql.Rows, r *Row) error {
		return rows.Scan(&r.TransType, &r.Gid, &r.BranchID, &r.Op, &r.BarrierID, &r.Reason)
	})
	if err != nil {
		return nil, err
	}
	keys, err := b.branchesOfSlot(ctx, tx, slot)
	if err != nil {
		return nil, err
	}
	listed := map[BranchKey]bool{}
	for _, r := range out {
		listed[r.Key()] = true
	}
	others, err := b.rowsOfBranches(ctx, tx, slices.DeleteFunc(keys, func(k BranchKey) bool { return listed[k] }))
	return append(out, others...), err
}

// insertRows inserts barrier rows that are not here and gives those; a slot of -1 touches no account.
func (b *Barrier) insertRows(ctx context.Context, tx *sql.Tx, slot int, rows []Row) ([]Row, error) {
	rows, err := b.withoutReplaced(ctx, tx, rows)
	if err != nil {
		return nil, err
	}
	atOnce := 300
	if b.kind == SQLite {
		atOnce = opsAtOnce
	}
	var fresh []Row
	for some := range slices.Chunk(rows, atOnce) {
		insert := b.insertReturning
		if b.kind == MySQL {
			insert = b.insertMissing
		}
		isNew, err := insert(ctx, tx, some)
		if err != nil {
			return nil, err
		}
		for i, r := range some {
			if isNew[i] {
				fresh = append(fresh, r)
			}
		}
		if slot >= 0 {
			if err := b.touchAll(ctx, tx, slot, some); err != nil {
				return nil, err
			}
		}
	}
	return fresh, nil
}

// insertReturning has the database say which rows are new.
func (b *Barrier) insertReturning(ctx context.Context, tx *sql.Tx, rows []Row) ([]bool, error) {
	at, args := map[[4]string]int{}, make([]any, 0, 6*len(rows))
	for i, r := range rows {
		at[[4]string{r.Gid, r.BranchID, r.Op, r.BarrierID}] = i
		args = append(args, r.TransType, r.Gid, r.BranchID, r.Op, r.BarrierID, r.Reason)
	}
	got, err := tx.QueryContext(ctx, "INSERT INTO "+b.dialect.table()+" (trans_type, gid, branch_id, op, barrier_id, reason) VALUES "+b.tuples(len(rows), 6)+
		" ON CONFLICT (gid, branch_id, op, barrier_id) DO NOTHING RETURNING gid, branch_id, op, barrier_id", args...)
	if err != nil {
		return nil, err
	}
	defer got.Close()
	isNew := make([]bool, len(rows))
	for got.Next() {
		var k [4]string
		if err := got.Scan(&k[0], &k[1], &k[2], &k[3]); err != nil {
			return nil, err
		}
		isNew[at[k]] = true
	}
	return isNew, got.Err()
}

// insertMissing is for MySQL, which does not say which rows are new: it reads which are there, and inserts the others. Where somebody
// has written one of them in between they are inserted one by one.
func (b *Barrier) insertMissing(ctx context.Context, tx *sql.Tx, rows []Row) ([]bool, error) {
	d := b.dialect.(mysqlDialect)
	members, isNew := make([]member, len(rows)), make([]bool, len(rows))
	for i, r := range rows {
		members[i] = member{key: key{r.Gid, r.BranchID, r.BarrierID}, transType: r.TransType, op: r.Op, reason: r.Reason}
		isNew[i] = true
	}
	if err := d.each(ctx, tx, members, func(i int) string { return members[i].op }, "", func(i int, _, _ string, _ int64) { isNew[i] = false }); err != nil {
		return nil, err
	}
	var missing []member
	for i := range members {
		if isNew[i] {
			missing = append(missing, members[i])
		}
	}
	if len(missing) == 0 {
		return isNew, nil
	}
	if all, err := d.insertAll(ctx, tx, missing); all || err != nil {
		return isNew, err
	}
	for i := range members {
		var err error
		if isNew[i], err = d.insert(ctx, tx, "INSERT IGNORE", "", &members[i], members[i].op); err != nil {
			return nil, err
		}
	}
	return isNew, nil
}

// touchAll writes down that the rows' branches have touched a slot.
func (b *Barrier) touchAll(ctx context.Context, tx *sql.Tx, slot int, rows []Row) error {
	seen := map[BranchKey]bool{}
	var args []any
	for _, r := range rows {
		if k := (BranchKey{r.Gid, r.BranchID}); !seen[k] {
			seen[k] = true
			args = append(args, slot, r.Gid, r.BranchID)
		}
	}
	_, err := tx.ExecContext(ctx, b.insertNew("touched (slot, gid, branch_id)", b.tuples(len(seen), 3)), args...)
	return err
}

// tuples are the placeholders of n rows.
func (b *Barrier) tuples(n, columns int) string {
	var s strings.Builder
	for i := range n * columns {
		switch {
		case i == 0:
			s.WriteString("(")
		case i%columns == 0:
			s.WriteString("), (")
		default:
			s.WriteString(", ")
		}
		s.WriteString(b.dialect.arg(i + 1))
	}
	return s.String() + ")"
}

// releaseBytesMax bounds what a release is, unpacked: coordinators read as much of it (place.answerBytesMax), and what they cannot read is
// adopted nowhere.
const releaseBytesMax = 250 << 20

// counted counts what is written through it.
type counted struct {
	io.Writer
	n int
}

func (c *counted) Write(p []byte) (int, error) {
	c.n += len(p)
	return c.Writer.Write(p)
}

// packed is what is kept of a release. It is compressed: MariaDB takes 16 MiB in one statement unless it is told otherwise.
func packed(s snapshot) ([]byte, error) {
	if s.Checksum == "" {
		s.Checksum = s.checksum()
	}
	if len(s.Rows) == 0 && len(s.Data) < 1024 { // A compressor takes a megabyte.
		return json.Marshal(s)
	}
	var out bytes.Buffer
	w, err := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	if err != nil {
		return nil, err
	}
	size := &counted{Writer: w}
	if err := errors.Join(json.NewEncoder(size).Encode(s), w.Close()); err != nil {
		return nil, err
	}
	if size.n > releaseBytesMax {
		return nil, fmt.Errorf("%w: slot %d has %d barrier rows, and what is released of it %d bytes, more than %d: clean the barrier first (docs/participants.md)", ErrRefused, s.Slot, len(s.Rows), size.n, releaseBytesMax)
	}
	return out.Bytes(), nil
}

// unpacked reads what packed made, or a release of an earlier version, which is JSON.
func unpacked(raw []byte) ([]byte, error) {
	if !bytes.HasPrefix(raw, []byte{0x1f, 0x8b}) {
		return raw, nil
	}
	r, err := gzip.NewReader(bytes.NewReader(raw))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}
