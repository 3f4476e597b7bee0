package journal

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file combines the reads of drift scans. No result depends on the number of databases, so regions may differ in it.
// Times are Unix milliseconds.

// Sums returns each slot's sum of the fingerprints of the rows that finished in [from, to).
func (j *Journal) Sums(ctx context.Context, from, to int64) (*[slot.Count]Sum, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (*[slot.Count]Sum, error) { return db.Sums(ctx, from, to) })
	if err != nil {
		return nil, err
	}
	var sums [slot.Count]Sum
	for n := range sums {
		if part := found[j.of(n).index]; part != nil {
			sums[n] = part[n]
		}
	}
	return &sums, nil
}

// Prints lists the fingerprints of one slot's transactions that finished in [from, to).
func (j *Journal) Prints(ctx context.Context, n int, from, to int64) ([]Printed, error) {
	return concat(gather(ctx, j.where(func(db *database) bool { return n < 0 || db.has(n) }), func(ctx context.Context, db *database) ([]Printed, error) { return db.Prints(ctx, n, from, to) }))
}

// Checksums returns a checksum for each Unix second in which rows finished in [from, to). It differs between kinds of databases.
func (j *Journal) Checksums(ctx context.Context, from, to int64) (map[int64]int64, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (map[int64]int64, error) { return db.Checksums(ctx, from, to) })
	sums := map[int64]int64{}
	for _, part := range found {
		for second, sum := range part {
			sums[second] += sum
		}
	}
	return sums, err
}

// TrimmedBefore returns the time just after the newest transaction that has only its outcome left, or 0.
func (j *Journal) TrimmedBefore(ctx context.Context) (int64, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (int64, error) { return db.TrimmedBefore(ctx) })
	return slices.Max(found), err
}

// Since reads the additions to the chains of origin own after heads. Without heads, it returns the published positions.
func (j *Journal) Since(ctx context.Context, own int, heads *Heads, before int64) (*Since, error) {
	if heads != nil { // The read of a database that is down can outlast this call.
		heads = &Heads{Seqs: heads.Seqs, Cuts: maps.Clone(heads.Cuts)}
	}
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (*Since, error) { return db.Since(ctx, own, heads, before) })
	if err != nil {
		return nil, err
	}
	all := &Since{Heads: Heads{Cuts: map[int]slot.Epoch{}}}
	for _, db := range j.covered {
		part := found[db.index]
		first, last := slot.ShardRange(db.index, db.count)
		copy(all.Heads.Seqs[first:], part.Heads.Seqs[first:last+1])
		maps.Copy(all.Heads.Cuts, part.Heads.Cuts)
		all.More = all.More || part.More
		all.Late = append(all.Late, part.Late...)
	}
	return all, nil
}

// Reach returns the time at which the newest transactions of [from, to) begin, or from if there are fewer than that many.
func (j *Journal) Reach(ctx context.Context, from, to int64, transactions int) (int64, error) {
	if len(j.all) == 1 { // The server can count alone.
		return j.all[0].Reach(ctx, from, to, transactions)
	}
	times, err := j.finishTimes(ctx, from, to, "DESC", transactions)
	if err != nil || transactions < 1 || len(times) < transactions {
		return from, err
	}
	return times[len(times)-transactions], nil
}

// UntrimmedSince returns the time of the oldest finished transaction that still has its full record, or the present.
func (j *Journal) UntrimmedSince(ctx context.Context) (int64, error) {
	now := time.Now().UnixMilli()
	times, err := j.finishTimes(ctx, 0, now, "ASC", 1)
	return append(times, now)[0], err
}

// finishTimes returns each database's first or last finish times in [from, to), together in ascending order.
func (j *Journal) finishTimes(ctx context.Context, from, to int64, direction string, limit int) ([]int64, error) {
	all, err := concat(gather(ctx, j, func(ctx context.Context, db *database) (times []int64, err error) {
		query := "SELECT finished_at FROM lockstep_journal" + db.d.byFinish + finishedWithin + " ORDER BY finished_at " + direction + " LIMIT ?"
		err = db.eachRow(ctx, query, []any{from, to, limit}, func(rows *sql.Rows) error {
			times = append(times, 0)
			return rows.Scan(&times[len(times)-1])
		})
		if err != nil {
			return nil, fmt.Errorf("read finish times in the journal at %s: %w", db.where, err)
		}
		return times, nil
	}))
	slices.Sort(all)
	return all, err
}

// ScanFinished is FinishedBetween, and also calls unreadable for each row that cannot be decoded.
// An intact row of a newer format, or without its key, is an error.
func (j *Journal) ScanFinished(ctx context.Context, from, to int64, limit int, each func(tx *record.Tx, n int), unreadable func(*engine.Row, error)) (read int, last int64, err error) {
	var rows []engine.Row
	var causes []error
	read, last, err = j.mergeFinished(ctx, from, to, limit, each, func(row *engine.Row, cause error) {
		rows, causes = append(rows, *row), append(causes, cause)
	})
	// Sound fails for an intact row. It needs a connection, so it follows the scan.
	for i := 0; i < len(rows) && err == nil; i++ {
		if format.MustKeep(causes[i]) {
			_, err = j.Sound(ctx, &rows[i])
		}
		if err == nil {
			unreadable(&rows[i], causes[i])
		}
	}
	return read, last, err
}

// mergeFinished merges the databases' rows in order, because callers continue at the time last.
func (j *Journal) mergeFinished(ctx context.Context, from, to int64, limit int, each func(tx *record.Tx, n int), unreadable func(*engine.Row, error)) (read int, last int64, err error) {
	var scans []*finishScan
	for _, db := range j.covered {
		scan := &finishScan{}
		next, stop := iter.Pull(scan.rows(ctx, db, from, to, limit))
		defer stop()
		if scan.next = next; scan.advance() != nil {
			return 0, 0, scan.err
		}
		scans = append(scans, scan)
	}
	for ; read != limit; read++ {
		if scans = slices.DeleteFunc(scans, func(s *finishScan) bool { return s.head == nil }); len(scans) == 0 {
			break
		}
		oldest := slices.MinFunc(scans, func(a, b *finishScan) int { return cmp.Compare(a.head.row.FinishedAt, b.head.row.FinishedAt) })
		last = oldest.head.row.FinishedAt
		if tx, err := oldest.head.tx(); err == nil {
			each(oldest.settled.apply(tx), slotOfGid(tx.State.Gid))
		} else {
			unreadable(&oldest.head.row, err)
		}
		if err := oldest.advance(); err != nil {
			return read, last, err
		}
	}
	return read, last, nil
}

// finishScan is one database's part of ScanFinished. head is nil at its end.
type finishScan struct {
	settled overrulings
	next    func() (*stored, bool)
	head    *stored
	err     error
}

func (s *finishScan) advance() error {
	s.head, _ = s.next()
	return s.err
}

var errScanStopped = errors.New("the scan has enough rows")

func (s *finishScan) rows(ctx context.Context, db *database, from, to int64, limit int) iter.Seq[*stored] {
	return func(yield func(*stored) bool) {
		err := db.run(ctx, func(ctx context.Context, db *database) (err error) {
			if s.settled, err = db.overrulings(ctx, ""); err != nil {
				return err
			}
			return db.eachRow(ctx, selectRow+finishedWithin+" ORDER BY finished_at LIMIT ?", []any{from, to, limit}, func(rows *sql.Rows) error {
				row := &stored{}
				if err := row.scan(rows.Scan); err != nil || yield(row) {
					return err
				}
				return errScanStopped
			})
		})
		if err != nil {
			s.err = fmt.Errorf("finished transactions of the journal at %s: %w", db.where, err)
		}
	}
}
