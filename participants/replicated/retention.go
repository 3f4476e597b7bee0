package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file finds expired entries and barrier rows, and compacts them in pages; see fold.go.

const (
	rowsPerCompaction = 400
	// compactFor bounds each of a request's three passes, so that the coordinator checks the deployment again.
	compactFor = 5 * time.Second
)

func (s *store) compactHistory(ctx context.Context, in history.Compaction) (history.Progress, error) {
	done, err := s.enable(ctx)
	if err != nil || done.More {
		return done, err
	}
	for _, state := range []string{posted, voided} {
		from := int64(math.MinInt64)
		err := inPages(ctx, &done, func() (bool, error) {
			n, last, err := s.foldPage(ctx, state, from, in.BeforeMillis)
			done.Entries += n
			from = last
			return n > 0, err
		})
		if err != nil {
			return done, fmt.Errorf("compact the %s entries: %w", state, err)
		}
	}
	after := int64(0)
	err = inPages(ctx, &done, func() (bool, error) {
		rows, last, err := s.barrier.RowsBefore(ctx, time.UnixMilli(in.BeforeMillis), after, rowsPerCompaction)
		if err != nil {
			return false, err
		}
		n, err := s.deleteBarrierRows(ctx, rows)
		done.BarrierRows += n
		after = last
		return len(rows) == rowsPerCompaction, err
	})
	return done, err
}

// inPages repeats page while it reports more work. It rests as long as each page took, which leaves the database to payments.
func inPages(ctx context.Context, done *history.Progress, page func() (more bool, err error)) error {
	for deadline := time.Now().Add(compactFor); time.Now().Before(deadline); {
		began := time.Now()
		if more, err := page(); err != nil || !more {
			return err
		}
		select {
		case <-time.After(time.Since(began)):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	done.More = true
	return nil
}

// foldPage folds the oldest entries that ended from one time and before another. It returns their number and the last one's time.
// It stops at damage, because the account's repair may need them.
func (s *store) foldPage(ctx context.Context, state string, from, before int64) (folded int, last int64, _ error) {
	var old []entry
	clause := fmt.Sprint("AND state = ? AND changed_ms >= ? AND changed_ms < ? ORDER BY changed_ms LIMIT ", rowsPerCompaction)
	err := s.eachEntry(ctx, barrier.Reading(s.barrier.DB()), clause, []any{state, from, before}, func(e entry) { old = append(old, e) })
	if err != nil || len(old) == 0 {
		return 0, 0, err
	}
	err = s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		b := s.newBatch(tx)
		if err := b.load(ctx, accountsOf(old), false); err != nil {
			return err
		}
		locked, err := s.entries(ctx, tx, keysOf(old))
		if err != nil {
			return err
		}
		for _, e := range old {
			switch a := b.accounts[e.Account]; {
			case locked[e.key()] != e: // Another process has folded or repaired it.
			case b.failures[e.Account] != nil:
				return b.failures[e.Account]
			case e.damaged || a.Unverified || a.row != a.Current:
				return fmt.Errorf("account %q %w", e.Account, errDamaged)
			default:
				a.fold(e)
			}
		}
		folded = len(b.folding)
		return b.write(ctx)
	})
	if err != nil {
		return 0, 0, err
	}
	return folded, old[len(old)-1].changedMillis, nil
}

// deleteBarrierRows deletes the branches of old rows that have an outcome. A cancel without an entry first gets one.
func (s *store) deleteBarrierRows(ctx context.Context, rows []barrier.Row) (int, error) {
	keys := make([]barrier.BranchKey, len(rows))
	for i, r := range rows {
		keys[i] = r.Key()
	}
	found, err := s.entries(ctx, barrier.Reading(s.barrier.DB()), keys)
	if err != nil {
		return 0, fmt.Errorf("read the entries of %d old branches: %w", len(keys), err)
	}
	var ended []barrier.BranchKey
	var untried []entry
	for _, r := range rows {
		switch e, ok := found[r.Key()]; {
		case e.folded:
			ended = append(ended, r.Key())
		case !ok && r.Op == barrier.OpCancel:
			untried = append(untried, entry{Gid: r.Gid, Branch: r.BranchID, State: voided})
		}
	}
	if len(untried) > 0 {
		if err := s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error { return s.writeOutcomes(ctx, tx, untried) }); err != nil {
			return 0, err
		}
	}
	return s.barrier.DeleteBranches(ctx, append(ended, keysOf(untried)...))
}
