package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// expired selects the rows that finished before a time and no longer need their bodies.
const expired = "body = 1 AND finished_at < ?" + keepUnread

// summarize replaces the bodies of up to limit expired rows with their summaries, so that a reused key is still detected.
// A summary goes into the progress column, which older releases ignore in a trimmed row.
func (j *database) summarize(ctx context.Context, before int64, limit int) (int64, error) {
	ids, summaries, err := j.expiredSummaries(ctx, before, limit)
	if err != nil || len(ids) == 0 {
		return 0, err
	}
	// The ELSE gives the parameters their type. The rows were read without locks, so the write tests them again.
	summary := "CASE id" + strings.Repeat(" WHEN ? THEN ?", len(ids)) + " ELSE progress END"
	where := "id IN (?" + strings.Repeat(", ?", len(ids)-1) + ") AND " + expired
	return j.d.empty(ctx, j, summary, where, slices.Concat(summaries, ids, []any{before}))
}

// expiredSummaries returns the ids of expired rows, and each id followed by its row's summary.
func (j *database) expiredSummaries(ctx context.Context, before int64, limit int) (ids, summaries []any, err error) {
	err = j.eachRow(ctx, selectRow+"WHERE "+expired+" ORDER BY finished_at LIMIT ?", []any{before, limit}, func(rows *sql.Rows) (err error) {
		var s stored
		if err := s.scan(rows.Scan); err != nil {
			return err
		}
		var summary []byte
		// An unreadable record gets no summary. Its payloads must still expire, and it must not block the rows behind it.
		if tx, unreadable := s.tx(); unreadable == nil {
			if summary, err = tx.Summary(); err != nil {
				return fmt.Errorf("summarize %q: %w", s.row.Gid, err)
			}
		}
		ids = append(ids, s.id)
		summaries = append(summaries, s.id, summary)
		return nil
	})
	if err != nil {
		return nil, nil, fmt.Errorf("read expired rows: %w", err)
	}
	return ids, summaries, nil
}
