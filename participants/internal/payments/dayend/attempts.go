package dayend

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file orders the comparisons of one statement, which may run in several processes.
//
// Each takes a number before it downloads the statement, and a payment accepts no lower number than it has. An earlier version
// therefore cannot replace a reissued one. While the payments may have only a part of a version, the statement counts as uncompared.

// attempts is the stored state of a statement's comparisons. An older release keeps none.
type attempts struct {
	// Last is the number of the latest. IsRunning means that it has not ended, or that its process has stopped.
	Last      int64 `json:"last"`
	IsRunning bool  `json:"running,omitempty"`
	// IsIncomplete is set from the first change of a payment until the latest comparison has recorded every line.
	IsIncomplete bool `json:"incomplete,omitempty"`
	// ComparedMS is when the last one began that has, or 0. It covers no later payment.
	ComparedMS int64 `json:"compared_ms,omitempty"`
	// CutMS is the end of the statement's day in that comparison. The mapping's zone may change afterwards.
	CutMS int64 `json:"cut_ms,omitempty"`
}

// hasCovered reports whether the statement's last comparison has included a time.
func (all attempts) hasCovered(atMS int64) bool {
	return all.CutMS-(24*time.Hour).Milliseconds() <= atMS && atMS < all.CutMS && atMS <= all.ComparedMS
}

func attemptsAccount(statement history.Statement) string {
	return store.SharedAccount(store.KindDay, "statement-"+store.Hash(statement.Day, statement.Channel))
}

var errOvertaken = errors.New("another comparison of this statement has begun meanwhile; repeat this one")

// attempt is one comparison.
type attempt struct {
	store *store.Store
	history.Statement
	number     int64
	hasChanged bool
}

func (s *Closer) beginAttempt(ctx context.Context, statement history.Statement) (*attempt, error) {
	stored, err := store.Update(ctx, s.Store, attemptsAccount(statement), func(all *attempts) error {
		all.Last++
		all.IsRunning = true
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("begin the comparison: %w", err)
	}
	return &attempt{store: s.Store, Statement: statement, number: stored.Last}, nil
}

// beginChanges must precede the first change of a payment or case.
func (a *attempt) beginChanges(ctx context.Context) error {
	_, err := store.Update(ctx, a.store, attemptsAccount(a.Statement), func(all *attempts) error {
		if all.Last != a.number {
			return errOvertaken
		}
		all.IsIncomplete = true
		return nil
	})
	a.hasChanged = err == nil
	return err
}

// end returns the comparison's failure, or errOvertaken. A later comparison writes nothing about a payment that matches, so this one
// may have recorded an outdated line after it.
func (a *attempt) end(ctx context.Context, began, cut time.Time, failure error) error {
	stored, err := store.Update(context.WithoutCancel(ctx), a.store, attemptsAccount(a.Statement), func(all *attempts) error {
		isLatest := all.Last == a.number
		all.IsRunning = all.IsRunning && !isLatest
		if a.hasChanged {
			all.IsIncomplete = failure != nil || !isLatest
		}
		if a.hasChanged && !all.IsIncomplete {
			all.ComparedMS, all.CutMS = began.UnixMilli(), cut.UnixMilli()
		}
		return nil
	})
	if failure == nil && err == nil && stored.Last != a.number {
		return errOvertaken
	}
	return errors.Join(failure, err)
}
