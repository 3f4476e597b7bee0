package arbiter

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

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

// CheckSeal fails if a forced seal would cut off a transaction whose decision was removed.
func (m TrimMarks) CheckSeal(n int, seal *slot.Seal) error {
	if marks := m[seal.Epoch.Region()]; marks != nil && seal.Seq < marks[n] {
		return fmt.Errorf("the journals end at event %d, and the arbiter has only the commits after event %d; restore the newest journal", seal.Seq, marks[n])
	}
	return nil
}

// TrimMarks reads the marks, and returns their revision.
func (a *Arbiter) TrimMarks(ctx context.Context) (TrimMarks, int64, error) {
	marks := TrimMarks{}
	row, err := a.GetJSON(ctx, survival.Table, trimMarksKey, &marks)
	if err != nil {
		return nil, 0, err
	}
	return marks, row.Rev, nil
}

// RaiseTrimMarks must precede the removal. It returns ErrChanged unless the roster is still the one that allowed the removal.
// A survivor reads the marks after it has changed the roster, so they cover everything that the deposed region can still remove.
func (a *Arbiter) RaiseTrimMarks(ctx context.Context, to TrimMarks, roster In) error {
	const key = tablePrefix + survival.Table + "/" + trimMarksKey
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
		response, err := a.settle(ctx, func(t clientv3.Txn) clientv3.Txn {
			return t.If(clientv3.Compare(clientv3.ModRevision(key), "=", revision), clientv3.Compare(clientv3.ModRevision(rosterKey), "=", roster.Rev)).
				Then(clientv3.OpPut(key, mustJSON(marks))).Else(clientv3.OpGet(rosterKey))
		})
		if err != nil {
			return fmt.Errorf("raise the trim marks: %w", err)
		}
		if response.Succeeded {
			return nil
		}
		if now := response.Responses[0].GetResponseRange().GetKvs(); len(now) == 0 || now[0].ModRevision != roster.Rev {
			return fmt.Errorf("raise the trim marks: the roster: %w", ErrChanged)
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
