package arbiter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file records how far decisions were removed. A journal that ends before that lacks commits which the arbiter no longer has,
// whatever the roster says: its disks were replaced after it had acknowledged them.

const trimMarksKey = "trim-marks"

// TrimMarks has, by origin and slot, the last finish event of a transaction whose decision was removed.
type TrimMarks map[int]*[slot.Count]uint64

// Raise adds a finish.
func (m TrimMarks) Raise(origin, n int, seq uint64) {
	if m[origin] == nil {
		m[origin] = new([slot.Count]uint64)
	}
	m[origin][n] = max(m[origin][n], seq)
}

// TrimMarks reads the marks, and returns their revision.
func (a *Arbiter) TrimMarks(ctx context.Context) (TrimMarks, int64, error) {
	marks := TrimMarks{}
	row, err := a.Get(ctx, survival.Table, trimMarksKey)
	if err != nil || row.Rev == 0 {
		return marks, 0, err
	}
	if err := json.Unmarshal(row.Value, &marks); err != nil {
		return nil, 0, fmt.Errorf("decode the trim marks: %w", err)
	}
	return marks, row.Rev, nil
}

// RaiseTrimMarks must precede the removal.
func (a *Arbiter) RaiseTrimMarks(ctx context.Context, to TrimMarks) error {
	for {
		marks, revision, err := a.TrimMarks(ctx)
		if err != nil {
			return err
		}
		for origin, chains := range to {
			for n, seq := range chains {
				marks.Raise(origin, n, seq)
			}
		}
		if _, err := a.Put(ctx, survival.Table, Row{Key: trimMarksKey, Value: []byte(mustJSON(marks)), Rev: revision}); !errors.Is(err, ErrChanged) {
			return err
		}
	}
}

// ResetTrimMarks is for a deployment that enters the mode. A manual failover may have cut the chains since they were written.
func (a *Arbiter) ResetTrimMarks(ctx context.Context) error {
	row, err := a.Get(ctx, survival.Table, trimMarksKey)
	if err != nil {
		return err
	}
	if roster, _, err := a.Roster(ctx); err != nil || roster.Phase == survival.On { // Another watcher has entered it.
		return err
	}
	return a.Delete(ctx, survival.Table, trimMarksKey, row.Rev)
}
