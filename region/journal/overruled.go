package journal

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// An abort is part of a hash chain and is never rewritten. If a settlement commits the transaction after all, its committed record
// is stored in lockstep_divergence under origin 0, which is no region. Reads of the transaction then return that record.

// Overrule records that a settlement has committed an aborted transaction. A repeat changes nothing.
func (j *database) Overrule(ctx context.Context, committed *record.Tx) error {
	gid := committed.State.Gid
	if committed.State.Phase != txn.PhaseCommitted {
		return fmt.Errorf("overrule the abort of %q: the record is %s, not committed", string(gid), committed.State.Phase)
	}
	raw, err := committed.Encode()
	if err != nil {
		return err
	}
	return j.retry(ctx, func(int) error {
		known, err := j.overrulingOf(ctx, gid)
		if err != nil {
			return err
		}
		return j.inTx(ctx, func(tx *sql.Tx) error {
			if len(known) > 0 { // The commit still waits for the standby.
				return nil
			}
			now := time.Now().UnixMilli()
			return j.put(ctx, tx, "lockstep_divergence (origin, slot, seq, at, reason, event, epoch, gid, seal, settled, settled_at)", "id", "",
				[][]any{{0, slot.Of(string(gid)), 0, now, "a commit overrules the abort", raw, int64(max(1, committed.State.Epoch)), []byte(gid), 0, "committed", now}})
		})
	})
}

// Overruled lists the transactions whose abort a settlement has overruled. The list is not nil.
func (j *database) Overruled(ctx context.Context) ([]string, error) {
	settled, err := j.overrulings(ctx, "")
	gids := make([]string, 0, len(settled))
	for gid := range settled {
		gids = append(gids, string(gid))
	}
	return gids, err
}

// Overruling returns the encoded record that Overrule has stored for a transaction, or nil.
func (j *database) Overruling(ctx context.Context, gid txn.Gid) ([]byte, error) {
	rows, err := j.divergences(ctx, j.read, "WHERE origin = 0 AND slot = ? AND gid = ?", slot.Of(string(gid)), []byte(gid))
	if err != nil {
		return nil, fmt.Errorf("read the settlement of %q: %w", string(gid), err)
	}
	if len(rows) == 0 {
		return nil, nil
	}
	return rows[0].Event, nil
}

// withOverruled widens a filter for committed transactions to the aborts, if any abort is overruled. The condition leaves out the other aborts.
func (j *database) withOverruled(ctx context.Context, f engine.Filter) (engine.Filter, condition, error) {
	if !slices.Contains(f.Phases, txn.PhaseCommitted) || slices.Contains(f.Phases, txn.PhaseAborted) {
		return f, condition{}, nil
	}
	settled, err := j.overrulings(ctx, "")
	if err != nil || len(settled) == 0 {
		return f, condition{}, err
	}
	f.Phases = append(slices.Clone(f.Phases), txn.PhaseAborted)
	return f, condition{"(phase = ? OR gid IN (SELECT gid FROM lockstep_divergence WHERE origin = 0))", []any{int64(txn.PhaseCommitted)}}, nil
}

// overrulings are the committed states of transactions whose journal row is an abort.
type overrulings map[txn.Gid]txn.State

func (j *database) overrulingOf(ctx context.Context, gid txn.Gid) (overrulings, error) {
	return j.overrulings(ctx, " AND slot = ? AND gid = ?", slot.Of(string(gid)), []byte(gid))
}

func (j *database) overrulings(ctx context.Context, and string, args ...any) (overrulings, error) {
	rows, err := j.divergences(ctx, j.read, "WHERE origin = 0"+and, args...)
	if err != nil {
		return nil, fmt.Errorf("read the settlements: %w", err)
	}
	out := overrulings{}
	for _, row := range rows {
		tx, err := record.Decode(row.Event)
		if err != nil {
			return nil, fmt.Errorf("the settlement of %q: %w", string(row.Gid), err)
		}
		out[row.Gid] = tx.State
	}
	return out, nil
}

// apply replaces the state of an overruled abort. Events and finish time remain those of the row.
func (o overrulings) apply(tx *record.Tx) *record.Tx {
	if state, ok := o[tx.State.Gid]; ok && tx.State.Phase == txn.PhaseAborted {
		state.FinishedAt = tx.State.FinishedAt
		tx.State = state
	}
	return tx
}

// overrulePage applies the settlements to a page of a listing, and drops the transactions that no longer have one of phases.
func (j *database) overrulePage(ctx context.Context, page listPage, phases []txn.Phase) (listPage, error) {
	settled, err := j.overrulings(ctx, "")
	if err != nil {
		return listPage{}, err
	}
	page.rows = slices.DeleteFunc(page.rows, func(row listedRow) bool {
		return !slices.Contains(phases, settled.apply(row.tx).State.Phase) && len(phases) > 0
	})
	return page, nil
}
