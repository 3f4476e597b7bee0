package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"sync/atomic"
)

// Reservations tells whether the funds that a try reserved are still in this database. The try's barrier row alone does not
// prove that: the row stays when its slot leaves, and the reservation does not. Safe for concurrent use.
type Reservations struct {
	b    *Barrier
	last [SlotCount]atomic.Pointer[departure]
}

// departure lists the tries that were open when a slot left this database. It is immutable, like the snapshot it is read from.
type departure struct {
	epoch int64
	open  map[BranchKey]bool
}

// NewReservations returns the Reservations of a barrier.
func NewReservations(b *Barrier) *Reservations { return &Reservations{b: b} }

// Held reports whether the barrier holds the call's try and the account's slot has not left this database since.
// Use it inside the barrier's transaction for a confirm or an apply, which locks the slot.
func (r *Reservations) Held(ctx context.Context, tx *sql.Tx, call *Call) (bool, error) {
	if !call.tried {
		return false, nil
	}
	left, err := r.departure(ctx, tx, call.account())
	if err != nil {
		return false, fmt.Errorf("read the last release of slot %d: %w", call.account(), err)
	}
	return !left.open[BranchKey{Gid: call.Gid, Branch: call.BranchID}], nil
}

// Posted reports whether the call's branch has been confirmed or applied here, so that it needs no reservation.
func (r *Reservations) Posted(ctx context.Context, tx *sql.Tx, call *Call) (bool, error) {
	state, err := r.b.been(ctx, tx, call.Gid, call.BranchID)
	return state == StateConfirmed, err
}

// departure returns the slot's latest departure, or an empty one if the slot has never left.
func (r *Reservations) departure(ctx context.Context, tx *sql.Tx, slot int) (*departure, error) {
	from := " FROM " + r.b.beside("released") + " WHERE slot = " + r.b.dialect.arg(1)
	var epoch sql.NullInt64
	if err := tx.QueryRowContext(ctx, "SELECT max(epoch)"+from, slot).Scan(&epoch); err != nil || !epoch.Valid {
		return &departure{}, err
	}
	if cached := r.last[slot].Load(); cached != nil && cached.epoch == epoch.Int64 {
		return cached, nil
	}
	var raw []byte
	if err := tx.QueryRowContext(ctx, "SELECT snapshot"+from+" AND epoch = "+r.b.dialect.arg(2), slot, epoch.Int64).Scan(&raw); err != nil {
		return nil, err
	}
	raw, err := unpacked(raw)
	if err != nil {
		return nil, err
	}
	var s snapshot
	if err := json.Unmarshal(raw, &s); err != nil {
		return nil, err
	}
	left := &departure{epoch: epoch.Int64, open: openTries(s.Rows)}
	r.last[slot].Store(left)
	return left, nil
}

func openTries(rows []Row) map[BranchKey]bool {
	ended, open := map[BranchKey]bool{}, map[BranchKey]bool{}
	for _, row := range rows {
		if row.Op == OpConfirm || row.Op == OpCancel {
			ended[BranchKey{Gid: row.Gid, Branch: row.BranchID}] = true
		}
	}
	for _, row := range rows {
		if k := (BranchKey{Gid: row.Gid, Branch: row.BranchID}); row.Op == OpTry && !ended[k] {
			open[k] = true
		}
	}
	return open
}
