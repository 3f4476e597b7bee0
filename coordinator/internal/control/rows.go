package control

import (
	"context"
	"encoding/json"
)

// readRow decodes a JSON row of the arbiter, and leaves out unchanged if there is none.
func (s deployment) readRow(ctx context.Context, table, key string, out any) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	_, err := s.Arbiter.GetJSON(ctx, table, key, out)
	return err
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
