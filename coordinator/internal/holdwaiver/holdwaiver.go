// Package holdwaiver stores an admin's decision to promote a failed region's accounts while some of their holds are unknown.
// A waiver names each slot's epoch, so it never applies to a later failover.
package holdwaiver

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// The arbiter reserves this table for admins.
	table       = "hold-waiver"
	readTimeout = 5 * time.Second
)

// Grant replaces the waiver for a failed region. The caller writes the audit first.
func Grant(ctx context.Context, arb *arbiter.Arbiter, failed string, epochs map[int]slot.Epoch) error {
	row, err := arb.Get(ctx, table, failed)
	if err != nil {
		return err
	}
	if row.Value, err = json.Marshal(epochs); err != nil {
		return fmt.Errorf("encode the waiver for %s: %w", failed, err)
	}
	_, err = arb.Put(ctx, table, row)
	return err
}

// Covers reports whether the waiver for a failed region names all the slots at these epochs.
func Covers(ctx context.Context, arb *arbiter.Arbiter, failed string, epochs map[int]slot.Epoch) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	var waived map[int]slot.Epoch
	if row, err := arb.GetJSON(ctx, table, failed, &waived); err != nil || row.Rev == 0 {
		return false, err
	}
	for n, epoch := range epochs {
		if waived[n] != epoch {
			return false, nil
		}
	}
	return true, nil
}
