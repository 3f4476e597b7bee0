package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/projection"
)

// This file serves Table.Projection. Without one, a row is its whole state.

// rowChange is a row to write, with encoded states.
type rowChange = projection.Change[string]

func (t Table[S]) complete(cache values, id, row, recorded string) (string, error) {
	if t.Projection == nil || row == "" || row == recorded {
		return row, nil
	}
	shown, rowErr := take[S](cache, row)
	whole, recordErr := take[S](cache, recorded)
	if err := errors.Join(rowErr, recordErr); err != nil {
		return "", fmt.Errorf("decode account %q: %w", id, err)
	}
	return give(cache, new(t.Projection.Complete(id, *shown, *whole)))
}

func (t Table[S]) opening(id, row string) (string, error) {
	if t.Projection == nil {
		return row, nil
	}
	state, err := decode[S](row)
	if err == nil {
		state, err = t.Projection.Opening(id, state)
	}
	if err != nil {
		return "", fmt.Errorf("account %q: %w", id, err)
	}
	return encode(state)
}

func (t Table[S]) writeProjected(ctx context.Context, tx *sql.Tx, cache values, texts []rowChange) (map[string]error, error) {
	changes := make([]projection.Change[S], len(texts))
	for i, text := range texts {
		var before, completed *S
		state, err := take[S](cache, text.State)
		if err == nil && text.Before != nil {
			before, err = take[S](cache, *text.Before)
			completed = before
		}
		if err == nil && text.Before != nil && *text.Completed != *text.Before {
			completed, err = take[S](cache, *text.Completed)
		}
		if err != nil {
			return nil, fmt.Errorf("decode account %q: %w", text.ID, err)
		}
		changes[i] = projection.Change[S]{ID: text.ID, State: *state, Before: before, Completed: completed, Overwrites: text.Overwrites, Exact: text.Exact}
	}
	return t.Projection.Write(ctx, tx, changes)
}

func (a *account) rowChange() rowChange {
	change := rowChange{ID: a.id, State: a.row, Overwrites: a.overwrites, Exact: a.needsExactRow}
	if a.storedRow != "" {
		change.Before = &a.shownRow
		change.Completed = &a.storedRow
	}
	return change
}

// noteOverwrite follows a step that has replaced the row instead of applying a branch to it.
func (a *account) noteOverwrite(before string) { a.overwrites = a.overwrites || a.row != before }

// admit leaves out a recreated hold, whose transaction may already be committed.
func (a *account) admit(ctx context.Context, call *barrier.Call, e entry) error {
	if a.store.projection == nil || call.Apply {
		return nil
	}
	err := a.store.projection.Admit(ctx, a.tx, e.key(), e.Payload)
	if err != nil && !errors.Is(err, barrier.ErrRefused) {
		return databaseError{err}
	}
	return err
}

// claimRow decides whether another region's account may take a row of which Lockstep has no trace here. Unless that row shows one
// of the account's states, it is the team's own data. It reports false if there is no such row.
func (s *store) claimRow(ctx context.Context, tx *sql.Tx, id string, source record) (bool, error) {
	if s.projection == nil {
		return false, nil
	}
	if used, err := s.haveEntries(ctx, tx, []string{id}); err != nil || used[id] {
		return false, err
	}
	for _, state := range []string{source.Opening, source.Settled, source.Current} {
		if row, err := s.readRow(ctx, tx, id, state); err != nil || row == "" || row == state {
			return row != "", err
		}
	}
	return false, fmt.Errorf("account %q %w, and the table has a different row with its id, which was never adopted; give that row another id, or delete it", id, errNotOpen)
}
