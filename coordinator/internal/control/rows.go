package control

import (
	"context"
	"encoding/json"
	"fmt"
)

// readRow decodes a JSON row of the arbiter, and leaves out unchanged if there is none.
func (s deployment) readRow(ctx context.Context, table, key string, out any) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	row, err := s.Arbiter.Get(ctx, table, key)
	if err != nil || row.Rev == 0 {
		return err
	}
	if err := json.Unmarshal(row.Value, out); err != nil {
		return fmt.Errorf("the arbiter's row %s/%s: %w", table, key, err)
	}
	return nil
}

// writeRow replaces a JSON row. It fails if another writer is faster.
func (s editor) writeRow(ctx context.Context, table, key string, value any) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	row, err := s.Arbiter.Get(ctx, table, key)
	if err != nil {
		return err
	}
	row.Key = key
	if row.Value, err = json.Marshal(value); err == nil {
		_, err = s.Arbiter.Put(ctx, table, row)
	}
	return err
}
