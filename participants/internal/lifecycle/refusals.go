package lifecycle

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file reports the definitions that an account's home has refused. They leave the outbox, so that they delay no others.
// The coordinator offers them again now and then, until the home accepts them or they are withdrawn.

// ErrHomeRefused marks a conflict in the account's home.
var ErrHomeRefused = errors.New("its home region has a different row or opening")

// Refusals returns a page of the refused records that a region has not accepted, ordered by account.
func (s *Store) Refusals(ctx context.Context, db *sql.DB, region, after string) ([]Record, error) {
	return s.undelivered(ctx, db, refused, region, after, DefaultPage)
}

func refusalOf(account string) error {
	return fmt.Errorf("%w: account %q is open in this region, but %w; run `lockstep drift run`", barrier.ErrRefused, account, ErrHomeRefused)
}

// firstRefusal returns an error that names a refused account, or nil if there is none.
func (s *Store) firstRefusal(ctx context.Context, db *sql.DB) error {
	found, err := s.Refusals(ctx, db, "", "")
	if err != nil || len(found) == 0 {
		return err
	}
	return refusalOf(found[0].Account)
}
