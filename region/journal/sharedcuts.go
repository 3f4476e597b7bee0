package journal

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file lets concurrent cuts share a transaction on SQLite. A region that returns cuts hundreds of slots, and each transaction
// must wait for the only connection that writes.

// cutRequest is one pass of Cut.
type cutRequest struct {
	Slot int       `json:"slot"`
	Seal slot.Seal `json:"seal"`
}

func (j *database) newSharedCuts() *batching.Merger[struct{}] {
	return &batching.Merger[struct{}]{Timeout: time.Minute, Patience: time.Minute, Fetch: func(ctx context.Context, keys []string) (map[string]struct{}, error) {
		requests := make([]cutRequest, len(keys))
		for i, key := range keys {
			if err := json.Unmarshal([]byte(key), &requests[i]); err != nil {
				return nil, fmt.Errorf("decode a cut: %w", err)
			}
		}
		return nil, j.cutAll(ctx, requests...)
	}}
}

// cutPass runs a transaction that begins after the call.
func (j *database) cutPass(ctx context.Context, request cutRequest) error {
	if j.sharedCuts == nil {
		return j.cutAll(ctx, request)
	}
	key, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encode the cut: %w", err)
	}
	_, isShared, err := j.sharedCuts.Read(ctx, []string{string(key)})
	if err != nil && isShared { // The cause may be another slot.
		return j.cutAll(ctx, request)
	}
	return err
}

// cutAll cuts all chains or none.
func (j *database) cutAll(ctx context.Context, requests ...cutRequest) error {
	return j.retry(ctx, func(int) error {
		return j.inTx(ctx, func(tx *sql.Tx) error {
			for _, request := range requests {
				if err := j.lockAndCut(ctx, tx, request.Slot, request.Seal); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

func (j *database) lockAndCut(ctx context.Context, tx *sql.Tx, n int, seal slot.Seal) error {
	origin := seal.Epoch.Region()
	var m *Mark
	if origin != int(j.own.Load()) {
		marks, err := j.lockMarks(ctx, tx, origin, []int{n})
		if err != nil {
			return err
		}
		m = marks[n]
	}
	_, reason, err := j.cut(ctx, tx, origin, n, m, &seal)
	if err == nil && reason != "" {
		err = fmt.Errorf("%w: %s", ErrContradicts, reason)
	}
	return err
}
