package replicated

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file writes the waiting rows again; see waitingrows.go.

// retryCounts says how many rows a retry has written, and how many still wait.
type retryCounts struct{ written, waiting int }

// RetryRows is for Lockstep's sidecar. It writes the rows that the database has rejected again, from their records.
// It makes another pass while rows are written and others remain, because those may have waited for the written ones.
func (a *Accounts[S]) RetryRows(ctx context.Context) error {
	const maxPasses = 8
	if a.store.waiting == nil {
		return nil
	}
	for range maxPasses {
		var counts retryCounts
		err := a.store.retryAll(ctx, waitingPerPage, &counts)
		mayWaitAcrossPages := a.store.initial != "" && counts.written == 0 && counts.waiting > waitingPerPage
		if err == nil && mayWaitAcrossPages {
			err = a.store.retryAll(ctx, largestExchange, &counts)
		}
		if err != nil || counts.written == 0 || counts.waiting == 0 {
			return err
		}
	}
	return nil
}

// largestExchange is how many waiting rows can exchange their unique values in a circle.
const largestExchange = 10_000

func (s *store) retryAll(ctx context.Context, perPage int, counts *retryCounts) (failure error) {
	query := s.dialect.Q(fmt.Sprint("SELECT account FROM lockstep_waiting WHERE participant = ? AND account > ? ORDER BY account LIMIT ", perPage))
	for after := ""; ; {
		ids, err := selectIDs(ctx, barrier.Reading(s.barrier.DB()), query, s.name, after)
		if err != nil {
			return fmt.Errorf("list the waiting rows: %w", err)
		}
		if len(ids) == 0 {
			return failure
		}
		if err := s.barrier.CheckStore(ctx); err != nil {
			return err
		}
		failure = cmp.Or(failure, s.retryPage(ctx, ids, counts))
		after = ids[len(ids)-1]
	}
}

// retryPage uses one transaction for each row, so that a locked or failing row delays no other.
// Rows that branches insert are first tried together: many wait briefly, and two that have exchanged unique values need each other.
func (s *store) retryPage(ctx context.Context, ids []string, counts *retryCounts) (failure error) {
	if s.initial != "" && len(ids) > 1 && s.retryTogether(ctx, ids, counts) == nil { // A failure recurs below, with its row's name.
		return nil
	}
	for _, id := range ids {
		if err := s.retryTogether(ctx, []string{id}, counts); err != nil && failure == nil {
			failure = fmt.Errorf("write the waiting row of account %q: %w", id, err)
		}
	}
	return failure
}

func (s *store) retryTogether(ctx context.Context, ids []string, counts *retryCounts) error {
	var b *batch
	err := s.inOpeningTx(ctx, func(ctx context.Context, tx *sql.Tx) error {
		b = s.newBatch(tx)
		return b.retry(ctx, slices.Sorted(slices.Values(ids)))
	})
	if err == nil {
		counts.waiting += len(b.rejected)
		counts.written += len(ids) - len(b.rejected)
	}
	return err
}

func (b *batch) retry(ctx context.Context, ids []string) error {
	if err := b.load(ctx, ids, false); err != nil {
		return err
	}
	for _, id := range ids {
		if err := b.failures[id]; err != nil {
			return err
		}
	}
	if err := b.excuseRows(ctx, ids); err != nil {
		return err
	}
	for _, a := range b.accounts {
		a.changed, a.isRetried = a.waits, a.waits
		a.overwrites = !a.Closed && b.store.initial == "" // An erased value must not be kept as a replaced one, nor a deleted row's.
	}
	return b.write(ctx)
}
