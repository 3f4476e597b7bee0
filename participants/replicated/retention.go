package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file finds expired entries and barrier rows, and compacts them in pages; see fold.go.

const (
	rowsPerCompaction = 400
	// compactFor bounds each of a request's three passes, so that the coordinator checks the deployment again.
	compactFor = 5 * time.Second
)

func (s *store) compactHistory(ctx context.Context, in history.Compaction) (history.Progress, error) {
	done, err := s.enable(ctx, history.Enabling{ReplaceRows: in.ReplaceRows})
	if err != nil || done.More {
		return done, err
	}
	if err := s.barrier.DeleteEndedBlocks(ctx); err != nil {
		return done, fmt.Errorf("delete the blocks that have ended: %w", err)
	}
	if err := s.raiseCompactedUntil(ctx, in.BeforeMillis); err != nil {
		return done, err
	}
	for _, state := range []string{posted, voided} {
		from := int64(math.MinInt64)
		err := inPages(ctx, &done, func() (bool, error) {
			old, err := s.oldEntries(ctx, state, from, in.BeforeMillis)
			if err != nil || len(old) == 0 {
				return false, err
			}
			last, full := old[len(old)-1].changedMillis, len(old) == rowsPerCompaction
			n, err := s.foldPage(ctx, old)
			done.Entries += n
			if from = last; n == 0 { // The whole page stays, so it must not be read again.
				from++
			}
			return n > 0 || full, err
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
		return len(rows) > 0, err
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
		if !delay.Wait(ctx, time.Since(began)) {
			return context.Cause(ctx)
		}
	}
	done.More = true
	return nil
}

// oldEntries returns the oldest entries that ended from one time and before another.
func (s *store) oldEntries(ctx context.Context, state string, from, before int64) (old []entry, err error) {
	clause := fmt.Sprint("AND state = ? AND changed_ms >= ? AND changed_ms < ? ORDER BY changed_ms LIMIT ", rowsPerCompaction)
	err = s.eachEntry(ctx, barrier.Reading(s.barrier.DB()), clause, []any{state, from, before}, func(e entry) { old = append(old, e) })
	return old, err
}

// withoutRetained removes the entries that Table.Retain keeps. All have the same state.
func (s *store) withoutRetained(ctx context.Context, old []entry) ([]entry, error) {
	if s.retain == nil || old[0].State != posted {
		return old, nil
	}
	postings := make([]Posting, len(old))
	for i, e := range old {
		postings[i] = e.posting()
	}
	kept, err := s.retain(ctx, postings)
	if err != nil {
		return nil, fmt.Errorf("Table.Retain: %w", err)
	}
	return slices.DeleteFunc(old, func(e entry) bool {
		return slices.ContainsFunc(kept, func(p Posting) bool { return p.BranchKey == e.key() })
	}), nil
}

// foldPage returns the number of entries that it has folded. It stops at damage, because the account's repair may need them.
func (s *store) foldPage(ctx context.Context, old []entry) (folded int, _ error) {
	old, err := s.withoutRetained(ctx, old)
	if err != nil || len(old) == 0 {
		return 0, err
	}
	err = s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		b := s.newBatch(tx)
		b.expired = true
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
			case a.waits: // Its history rows may be waiting too; see repeatPosted.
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
		return 0, err
	}
	return folded, nil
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
