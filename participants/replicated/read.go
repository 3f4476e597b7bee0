package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// Read returns an account's verified state in this region, including its holds, and whether this region is its home.
// A replica may lag behind its home. If the account is not open, Read returns sql.ErrNoRows, or the zero state under OpenOnUse.
func (a *Accounts[S]) Read(ctx context.Context, id string) (state S, home bool, err error) {
	s := a.store
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return state, false, err
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	if home, err = s.isHome(ctx, tx, id); err != nil {
		return state, false, err
	}
	incomplete, err := s.isIncomplete(ctx, tx, id)
	if err != nil {
		return state, false, err
	}
	home = home && !incomplete
	r, err := s.readRecord(ctx, tx, id, "")
	switch {
	case err == nil:
		state, err = decode[S](r.Current)
	case !errors.Is(err, errNotOpen):
	case s.initial == "":
		err = fmt.Errorf("%w: %w", err, sql.ErrNoRows)
	default:
		err = (&account{store: s, tx: tx, id: id}).verifyEntries(ctx, posted) // A deleted record is not an unused account.
	}
	return state, home, err
}
