package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"
)

// A release or a demotion drops a slot's holds, and keeps the rows of their tries as evidence. If a failover then returns the slot,
// those branches look tried and hold nothing. A repeated try would succeed for money that others can spend.

// ForgetDroppedTry deletes such a row for a call that has just run, and reports whether the call must run again.
// isHeld says whether the participant has the branch's hold. A hold that is missing for another reason keeps its row.
func (b *Barrier) ForgetDroppedTry(ctx context.Context, call *Call, isHeld func(context.Context) (bool, error)) (mustRepeat bool, _ error) {
	if !call.moved {
		return false, nil
	}
	k := BranchKey{Gid: call.Gid, Branch: call.BranchID}
	if held, err := isHeld(ctx); held || err != nil {
		return false, err
	}
	if ops, err := b.opsOf(ctx, Reading(b.db), []BranchKey{k}); err != nil || !isOnlyTried(ops[k]) {
		return err == nil && len(ops[k]) == 0, err // A concurrent call may have deleted it.
	}
	var ofSlot string
	if call.Op == OpTry { // A cancel by name may not know its account.
		ofSlot = fmt.Sprint(" WHERE slot = ", call.account())
	}
	released, err := b.releasedTries(ctx, ofSlot)
	if err != nil {
		return false, fmt.Errorf("read the released slots: %w", err)
	}
	if !slices.Contains(released, k) {
		return false, nil
	}
	// Every call of the branch locks its gid's slot, and an adoption its account's. Neither can then end or restore the hold.
	err = b.change(ctx, slices.Compact([]int{SlotOf(k.Gid), call.account()}), func(tx *sql.Tx, _ *facts) error {
		ops, err := b.OpsIn(ctx, tx, k)
		if err != nil || !isOnlyTried(ops) {
			return err
		}
		readCtx, cancel := context.WithTimeout(ctx, 2*time.Second) // It needs a second connection, and calls may have taken them all.
		defer cancel()
		if held, err := isHeld(readCtx); held || err != nil {
			return err
		}
		_, err = tx.ExecContext(ctx, "DELETE FROM "+b.dialect.table()+" WHERE gid = "+b.dialect.arg(1)+" AND branch_id = "+b.dialect.arg(2), k.Gid, k.Branch)
		return err
	})
	return err == nil, err
}

// LeftWithSlot reports whether a branch was open when its account's slot left this database, and has not ended.
// Since then, a handover may have returned its hold, or ForgetDroppedTry may have deleted its row.
func (b *Barrier) LeftWithSlot(ctx context.Context, slot int, k BranchKey) (bool, error) {
	if ops, err := b.opsOf(ctx, Reading(b.db), []BranchKey{k}); err != nil || len(ops[k]) > 0 && !isOnlyTried(ops[k]) {
		return false, err
	}
	released, err := b.releasedTries(ctx, fmt.Sprint(" WHERE slot = ", slot))
	if err != nil {
		return false, fmt.Errorf("read the releases of slot %d: %w", slot, err)
	}
	return slices.Contains(released, k), nil
}

// RefuseDroppedTry takes the place of ForgetDroppedTry if the participant cannot say what it holds. Such a try cannot run again,
// because nothing would tell its new hold from the dropped one.
//
// It returns ErrRefused only if no handover can have returned the hold: in a replica, or under the at-risk policy of a promotion here.
func (b *Barrier) RefuseDroppedTry(ctx context.Context, call *Call) error {
	if !call.moved || !call.unadopted {
		return nil
	}
	if left, err := b.LeftWithSlot(ctx, call.account(), BranchKey{Gid: call.Gid, Branch: call.BranchID}); err != nil || !left {
		return err
	}
	return fmt.Errorf("%w: its hold was released when its account left this region, and only a branch.Holder can recreate it", ErrRefused)
}

func isOnlyTried(ops map[string]string) bool { return len(ops) == 1 && ops[OpTry] == OpTry }
