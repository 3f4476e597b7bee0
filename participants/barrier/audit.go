package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file exposes the barrier's own tables to drift detection.

// FenceState is a complete fence row.
type FenceState struct {
	Slot        int    `json:"slot"`
	Epoch       int64  `json:"epoch"`
	HomeEpoch   int64  `json:"home_epoch,omitempty"`
	Replica     bool   `json:"replica,omitempty"`
	FloorMillis int64  `json:"floor,omitempty"`
	Policy      Policy `json:"policy,omitzero"`
}

// Audit describes the barrier's tables.
type Audit struct {
	Fences []FenceState `json:"fences"`
	// Malformed branches have a row that no call writes.
	Malformed []BranchKey `json:"malformed,omitempty"`
	// Differences has the wrong fields of each of those, in the same order.
	Differences [][]rowdiff.Difference `json:"malformed_fields,omitempty"`
	// Unassigned branches are recent, have a single row, and belong to no account's slot.
	Unassigned []BranchKey `json:"unassigned,omitempty"`
}

// Audit reads all fence rows, and up to 1,000 suspicious TCC branches of each kind. Rows written after since are recent.
func (b *Barrier) Audit(ctx context.Context, since time.Time) (Audit, error) {
	return b.audit(ctx, since, "")
}

// AuditNewest is Audit for the end of the barrier table, back to the rows written at from. Its cost does not depend on older rows.
func (b *Barrier) AuditNewest(ctx context.Context, since, from time.Time) (Audit, error) {
	db := Reading(b.db)
	var last int64
	if err := db.QueryRowContext(ctx, "SELECT coalesce(max(id), 0) FROM "+b.Table()).Scan(&last); err != nil {
		return Audit{}, fmt.Errorf("find the last barrier row: %w", err)
	}
	// create_time has no index, but it rises with the id. The range doubles until it starts at an older or undated row.
	query := "SELECT coalesce(create_time >= " + b.timeParam(1) + ", FALSE) FROM " + b.Table() + " WHERE id <= " + b.dialect.arg(2) + " ORDER BY id DESC LIMIT 1"
	span := int64(1000)
	for ; span < last; span += min(span, last-span) {
		var newer bool
		if err := db.QueryRowContext(ctx, query, b.dialect.timeArg(from), last-span).Scan(&newer); err != nil && !errors.Is(err, sql.ErrNoRows) {
			return Audit{}, fmt.Errorf("find the newest barrier rows: %w", err)
		}
		if !newer {
			break
		}
	}
	// With literal bounds, the planner knows how few rows match.
	return b.audit(ctx, since, fmt.Sprintf(" AND r.id BETWEEN %d AND %d", last-span, last))
}

// audit reads the barrier rows that match a further condition.
func (b *Barrier) audit(ctx context.Context, since time.Time, within string) (out Audit, err error) {
	out.Fences, err = b.Fences(ctx)
	branches := func(where string, args ...any) (keys []BranchKey) {
		query := "SELECT DISTINCT gid, branch_id FROM " + b.Table() + " r WHERE op IN ('try', 'confirm', 'cancel') AND " + where + within + " ORDER BY gid, branch_id LIMIT 1000"
		err = errors.Join(err, sqlrows.Each(ctx, Reading(b.db), query, args, func(rows *sql.Rows) error {
			var k BranchKey
			err := rows.Scan(&k.Gid, &k.Branch)
			keys = append(keys, k)
			return err
		}))
		return keys
	}
	recent := " AND create_time >= " + b.timeParam(1)
	without := func(table, and string) string {
		return " AND NOT EXISTS (SELECT 1 FROM " + table + " t WHERE t.gid = r.gid AND t.branch_id = r.branch_id" + and + ")"
	}
	out.Malformed = branches("("+b.unissuedID()+" OR trans_type NOT IN ('tcc', 'workflow') OR reason <> op AND NOT (op = 'try' AND reason IN ('cancel', 'fence')) OR reason = 'cancel'"+
		recent+without(b.Table(), " AND t.barrier_id = r.barrier_id AND t.op IN ('try', 'cancel') AND t.op <> r.op")+")", b.dialect.timeArg(since))
	out.Unassigned = branches("reason IN ('try', 'confirm')"+recent+without(b.beside("touched"), "")+without(b.Table(), " AND t.op <> r.op"), b.dialect.timeArg(since))
	if err == nil {
		out.Unassigned, err = b.withoutEntries(ctx, out.Unassigned)
	}
	if err == nil {
		out.Differences, err = b.explainMalformed(ctx, out.Malformed)
	}
	return out, err
}

// unissuedID is the condition for a row whose id is below 1, or ahead of PostgreSQL's sequence. A handover would not read the first.
// Its cursor would move to the second, and skip the cancels that are written later.
func (b *Barrier) unissuedID() string {
	p, ok := b.dialect.(postgres)
	if !ok {
		return "r.id < 1"
	}
	return "r.id < 1 OR r.id > (SELECT last_value FROM pg_sequences WHERE schemaname = '" + p.schema + "' AND sequencename = 'barrier_seq')"
}

// RepairFence corrects a fence row that is missing or still has was's epochs and role. It never lowers the epoch, and keeps the floor.
func (b *Barrier) RepairFence(ctx context.Context, was, want FenceState) error {
	at := []SlotEpoch{{Slot: want.Slot, Epoch: want.Epoch}}
	if err := checkSlots(at); err != nil {
		return err
	}
	if was.Epoch == 0 {
		was = FenceState{Epoch: want.Epoch, Replica: true}
		if _, err := b.db.ExecContext(ctx, b.insertNew("fence (slot, epoch, copied)", b.tuples(1, 3)), want.Slot, want.Epoch, true); err != nil {
			return err
		}
	}
	return b.Fenced(ctx, at, nil, func(ctx context.Context, tx *sql.Tx) error {
		a := b.dialect.arg
		var now FenceState
		if err := tx.QueryRowContext(ctx, "SELECT home_epoch, copied FROM "+b.dialect.fence()+" WHERE slot = "+a(1), want.Slot).Scan(&now.HomeEpoch, &now.Replica); err != nil {
			return err
		}
		if !slices.ContainsFunc([]FenceState{was, want}, func(f FenceState) bool { return f.HomeEpoch == now.HomeEpoch && f.Replica == now.Replica }) {
			return fmt.Errorf("%w: the fence row of slot %d has changed; scan again", ErrRefused, want.Slot)
		}
		_, err := tx.ExecContext(ctx, "UPDATE "+b.dialect.fence()+" SET epoch = "+a(1)+", home_epoch = "+a(2)+", copied = "+a(3)+" WHERE slot = "+a(4), want.Epoch, want.HomeEpoch, want.Replica, want.Slot)
		if err != nil {
			return err
		}
		return b.setPolicy(ctx, tx, want.Slot, want.Policy)
	})
}

// TracksHold reports whether an open hold has the rows that its cancel and a handover of its account depend on.
func (b *Barrier) TracksHold(ctx context.Context, k BranchKey, account string) (bool, error) {
	unmarked, err := b.withoutEntries(ctx, []BranchKey{k})
	if err != nil {
		return false, err
	}
	if len(unmarked) == 0 {
		ops, err := b.Ops(ctx, []BranchKey{k})
		return ops[k][OpTry] == OpTry, err
	}
	a, n := b.dialect.arg, 0
	err = Reading(b.db).QueryRowContext(ctx, "SELECT count(*) FROM "+b.Table()+" r JOIN "+b.beside("touched")+" t ON t.gid = r.gid AND t.branch_id = r.branch_id WHERE r.gid = "+a(1)+
		" AND r.branch_id = "+a(2)+" AND r.op = 'try' AND r.reason = 'try' AND r.barrier_id = '01' AND t.slot IN ("+a(3)+", "+a(4)+") AND t.durability IN ('', 'global')",
		k.Gid, k.Branch, SlotOf(account), SlotOf(k.Gid)).Scan(&n)
	return n > 0, err
}

// TrackHold restores those rows. An unknown durability becomes regional, for which recovery presumes no outcome.
func (b *Barrier) TrackHold(ctx context.Context, tx *sql.Tx, k BranchKey, account string) error {
	where := " gid = " + b.dialect.arg(1) + " AND branch_id = " + b.dialect.arg(2)
	for _, from := range []string{b.Table() + " WHERE op = 'try' AND barrier_id = '01' AND", b.beside("touched") + " WHERE durability <> 'global' AND"} {
		if _, err := tx.ExecContext(ctx, "DELETE FROM "+from+where, k.Gid, k.Branch); err != nil {
			return err
		}
	}
	heads, err := b.entryHeads(ctx, tx, []string{k.Gid})
	if err != nil {
		return err
	}
	slot := SlotOf(account)
	if heads[k].hold != outcome.Unmarked {
		slot = -1
	}
	_, err = b.insertRows(ctx, tx, slot, []Row{{TransType: "tcc", Gid: k.Gid, BranchID: k.Branch, Op: OpTry, BarrierID: "01", Reason: OpTry}})
	return err
}
