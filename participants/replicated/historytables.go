package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"io"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file serves history.Tables for the sidecar, which has the rows. Only the entries say whether a row's branch is posted.

// HasHistoryTables tells package branch that drift scans can compare history tables.
func (s *store) HasHistoryTables() bool {
	tables, ok := s.projection.(projection.HistoryTables)
	return ok && tables.HasHistoryTables()
}

func (s *store) serveHistoryTables(ctx context.Context, action string, body io.Reader) (any, error) {
	tables, ok := s.projection.(projection.HistoryTables)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: this participant has no history tables", barrier.ErrInvalid)
	case action == history.DoListRows:
		return serve(ctx, body, tables.ListHistoryRows)
	case action == history.DoReadRows:
		return serve(ctx, body, tables.ReadHistoryRows)
	case action == history.DoWriteRows:
		return serve(ctx, body, tables.WriteHistoryRows)
	}
	return serve(ctx, body, func(ctx context.Context, query history.RowQuery) (answer history.RowStates, _ error) {
		err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
			if answer, err = tables.HistoryRowStates(ctx, tx, query); err != nil {
				return err
			}
			return s.markPosted(ctx, tx, query, answer.States)
		})
		return answer, err
	})
}

func (s *store) markPosted(ctx context.Context, tx *sql.Tx, query history.RowQuery, states []history.RowState) error {
	keyAt := func(i int) barrier.BranchKey {
		return barrier.BranchKey{Gid: query.Keys[i].Gid, Branch: query.Keys[i].Branch}
	}
	var keys []barrier.BranchKey
	for i, state := range states {
		if query.AllPosted || !state.Exists {
			keys = append(keys, keyAt(i))
		}
	}
	if len(keys) == 0 {
		return nil
	}
	found, err := s.entries(ctx, tx, keys)
	if err != nil {
		return fmt.Errorf("read the entries of %d history rows: %w", len(keys), err)
	}
	for i := range states {
		states[i].IsPosted = found[keyAt(i)].State == posted
	}
	return nil
}
