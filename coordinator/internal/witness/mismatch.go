package witness

import (
	"context"
	"encoding/json"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file tells status why a coordinator has exited on stores that belong elsewhere. Such stores are never reset.

const mismatchTable = "stores-mismatch"

// Mismatch is a region's last start that failed the check of its stores' identity.
type Mismatch struct {
	Address  string `json:"address"`
	Cause    string `json:"cause"`
	AtMillis int64  `json:"at_ms"`
}

// NoteStart replaces a region's Mismatch. With nil, it deletes it.
func NoteStart(ctx context.Context, a *arbiter.Arbiter, region string, failed *Mismatch) error {
	row, err := a.Get(ctx, mismatchTable, region)
	switch {
	case err != nil || failed == nil && row.Rev == 0:
		return err
	case failed == nil:
		return a.Delete(ctx, mismatchTable, region, row.Rev)
	}
	value, err := json.Marshal(failed)
	if err == nil {
		_, err = a.Put(ctx, mismatchTable, arbiter.Row{Key: region, Value: value, Rev: row.Rev})
	}
	return err
}

// LastMismatch returns nil if the region's last start has accepted its stores.
func LastMismatch(ctx context.Context, a *arbiter.Arbiter, region string) (found *Mismatch, _ error) {
	if _, err := a.GetJSON(ctx, mismatchTable, region, &found); err != nil {
		return nil, err
	}
	return found, nil
}
