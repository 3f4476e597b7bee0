package replicated

import (
	"context"
	"database/sql"
	"maps"
	"slices"
)

// This file lets the team delete the row of a closed account under Table.Projection. The record stays, so the id is never used again.

// isDeleted reports whether an account needs no row. row is "" if it has none.
func (s *store) isDeleted(r record, row string) bool {
	return s.projection != nil && r.Closed && row == ""
}

// deletedRows is lifecycle.Store.Rowless.
func (s *store) deletedRows(ctx context.Context, ids []string) (deleted []string, _ error) {
	if s.projection == nil || len(ids) == 0 {
		return nil, nil
	}
	err := s.inSnapshot(ctx, func(tx *sql.Tx) error {
		records, err := s.readRecords(ctx, tx, ids, "")
		if err != nil {
			return err
		}
		maps.DeleteFunc(records, func(_ string, stored storedRecord) bool { return stored.err != nil || !stored.Closed })
		closed := slices.Sorted(maps.Keys(records))
		hasRow, err := s.haveRows(ctx, tx, closed)
		deleted = slices.DeleteFunc(closed, func(id string) bool { return hasRow[id] })
		return err
	})
	return deleted, err
}
