package barrier

import (
	"context"
	"database/sql"
	"fmt"
)

// This file has the rules for transactions that run a second time, in another region, after a failover.

// judgeRetry stops two kinds of try or action that must not succeed in a deployment with several regions.
func (b *Barrier) judgeRetry(call *Call, f *facts, own *found) error {
	slot := call.account()
	epoch := f.fences[slot].epoch
	if call.Apply || call.Op != OpTry && call.Op != OpAction || !call.inRegions(epoch) {
		return nil
	}
	// Success would let the new owner commit a transaction that the failed region has rolled back.
	for op := range own.rows {
		if undoes(op) == call.Op {
			return fmt.Errorf("%w: barrier %s: too late, %s has been here", ErrRefused, call, op)
		}
	}
	// A client's own try has no epoch, and a region that restarts after a failover still has fence rows that say home.
	if call.Named && epoch >= RegionsFrom && !b.contact.routed.Load() && !b.contact.announced[slot].Load() {
		return fmt.Errorf("%w: barrier %s: no coordinator has confirmed the home of slot %d since this process started; repeat the call", ErrMoved, call, slot)
	}
	return nil
}

// Reopen deletes the rows of a cancelled or compensated branch, so that it can run again. It does nothing for any other branch.
// forget deletes the participant's own record of the cancellation in the same local transaction.
// epoch is that of the transaction's slot; an outdated one is ErrStale.
//
// Use it only to settle a transaction that another region has committed.
func (b *Barrier) Reopen(ctx context.Context, k BranchKey, epoch int64, forget func(context.Context, *sql.Tx) error) error {
	return b.Fenced(ctx, []SlotEpoch{{Slot: SlotOf(k.Gid), Epoch: epoch}}, nil, func(ctx context.Context, tx *sql.Tx) error {
		ops, err := b.OpsIn(ctx, tx, k)
		if err != nil || ops[OpCancel] == "" && ops[OpCompensate] == "" {
			return err
		}
		if ops[OpConfirm] != "" {
			return fmt.Errorf("%w: branch %s of %s is both confirmed and cancelled here; run `lockstep drift run`", ErrRefused, k.Branch, k.Gid)
		}
		if err := forget(ctx, tx); err != nil {
			return err
		}
		ofBranch := " WHERE gid = " + b.dialect.arg(1) + " AND branch_id = " + b.dialect.arg(2)
		_, err = tx.ExecContext(ctx, "DELETE FROM "+b.dialect.table()+ofBranch, k.Gid, k.Branch)
		if err == nil && b.entries != nil { // Its next run may leave no row by which retention would find this one.
			_, err = tx.ExecContext(ctx, "DELETE FROM "+b.touched.Name+ofBranch, k.Gid, k.Branch)
		}
		return err
	})
}
