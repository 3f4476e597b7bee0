package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file is what happens to a slot's accounts when their home changes (DESIGN section 7, ADR 8): released here, adopted
// there, each in one local transaction under the slot's exclusive lock, so that every call is before it or after it.

// ErrMoved answers a call to an account whose home is not here, or not yet: nothing was done, and the coordinator makes it
// again at the home that it then knows. HTTP 421.
var ErrMoved = errors.New("the account's home is not here")

// RegionsFrom is the least epoch of a deployment with an arbiter: from there on a branch's account is written down.
const RegionsFrom = 100

// Row is one barrier row as it travels with its account.
type Row struct {
	TransType string `json:"t"`
	Gid       string `json:"g"`
	BranchID  string `json:"b"`
	Op        string `json:"o"`
	BarrierID string `json:"i"`
	Reason    string `json:"r"`
}

// Home is what one fence row says.
type Home struct {
	Slot  int   `json:"slot"`
	Epoch int64 `json:"epoch"`
	// Here: the slot's accounts have their home in this database; else it has copies of them.
	Here bool `json:"here"`
}

// snapshot is what a release gives and an adoption takes.
type snapshot struct {
	Slot  int             `json:"slot"`
	Epoch int64           `json:"epoch"` // of the release
	Rows  []Row           `json:"rows"`
	Data  json.RawMessage `json:"data,omitempty"`
	// LetGo: a demotion's, which is kept as evidence and never adopted.
	LetGo bool `json:"let_go,omitempty"`
	// Policy goes with the slot until it is lifted.
	Policy Policy `json:"policy,omitzero"`
	// Version is the format version of the snapshot, including Data as the reference participants write it.
	Version int `json:"version,omitempty"`
	// Checksum is empty if an older release has written the snapshot.
	Checksum string `json:"checksum,omitempty"`
}

func (b *Barrier) beside(name string) string {
	return strings.TrimSuffix(b.dialect.fence(), "fence") + name
}

// homeTables are beside the fence: which account's slot a branch has touched, and what releases gave.
func homeTables(d dialect, kind Dialect) []string {
	text, blob := "varchar(128)", "bytea"
	switch kind {
	case SQLite:
		text, blob = "TEXT", "BLOB"
	case MySQL:
		text, blob = "varchar(128) COLLATE utf8mb4_bin", "LONGBLOB"
	}
	prefix := strings.TrimSuffix(d.fence(), "fence")
	bySlot, index := "", fmt.Sprintf("CREATE INDEX IF NOT EXISTS %stouched_slot ON %stouched (slot)", strings.ReplaceAll(prefix, ".", "_"), prefix)
	if kind == MySQL {
		bySlot, index = ", KEY (slot)", "DO 0"
	}
	return []string{
		fmt.Sprintf("CREATE TABLE IF NOT EXISTS %stouched (slot int NOT NULL, gid %s NOT NULL, branch_id %s NOT NULL, PRIMARY KEY (gid, branch_id, slot)%s)", prefix, text, text, bySlot),
		index,
		fmt.Sprintf("CREATE TABLE IF NOT EXISTS %sreleased (slot int NOT NULL, epoch bigint NOT NULL, snapshot %s NOT NULL, PRIMARY KEY (slot, epoch))", prefix, blob),
	}
}

// touch writes down which accounts' slots the calls have touched, and the durability of each try. Those of a deployment
// without regions are left out.
func (b *Barrier) touch(ctx context.Context, tx *sql.Tx, f *facts, calls []*Call, outcome func(i int) Outcome) error {
	var rows [][]any
	for i, c := range calls {
		o := outcome(i)
		n := c.account()
		// A cancel may be routed by another account than its client's try, and must keep a late try from that account too.
		isRecorded := o == Empty || o == Done && (c.Apply || c.Op == OpCancel && c.hasCopies || undoes(c.Op) == "" && rivalOf(c.Op) == "")
		if c.Replacement == NotReplaced && c.inRegions(f.fences[n].epoch) && isRecorded {
			rows = append(rows, []any{int64(n), c.Gid, c.BranchID, c.durability()})
		}
	}
	if err := b.touched.Ensure(bulk.Deferring(ctx), tx, rows); err != nil {
		return fmt.Errorf("write down the accounts' slots: %w", err)
	}
	return nil
}

// insertNew inserts rows that are not there.
func (b *Barrier) insertNew(into, values string) string {
	if b.kind == MySQL {
		return "INSERT IGNORE INTO " + b.beside(into) + " VALUES " + values
	}
	return "INSERT INTO " + b.beside(into) + " VALUES " + values + " ON CONFLICT DO NOTHING"
}

// inRegions says whether the call is of a deployment with several regions: by its epochs, or, where a DTM client has made it
// and it carries none, by what the fence row of its account's slot has seen. Durability global exists nowhere else.
func (c *Call) inRegions(epoch int64) bool {
	switch {
	case c.Apply, c.Global, c.Account.Epoch >= RegionsFrom:
		return true
	case c.Account.given():
		return false
	case c.Fence.given() && !c.Named:
		return c.Fence.Epoch >= RegionsFrom
	}
	return epoch >= RegionsFrom
}

func (c *Call) durability() string {
	if c.Global && c.Op == OpTry {
		return DurabilityGlobal
	}
	return ""
}

// account is the slot of the account that the call works on.
func (c *Call) account() int {
	if c.Account.given() || c.Apply || c.Named {
		return c.Account.Slot
	}
	return SlotOf(c.Gid)
}

func slotsOf(homes []Home) []int {
	out := make([]int, len(homes))
	for i, h := range homes {
		out[i] = h.Slot
	}
	return out
}

// State reads all fence rows.
func (b *Barrier) State(ctx context.Context) ([]Home, error) {
	return b.homesBetween(ctx, 0, SlotCount-1)
}

// homesBetween returns the rows of State from the slot first to the slot last.
func (b *Barrier) homesBetween(ctx context.Context, first, last int) ([]Home, error) {
	d := b.dialect
	query := "SELECT slot, epoch, copied FROM " + d.fence() + " WHERE slot BETWEEN " + d.arg(1) + " AND " + d.arg(2) + " ORDER BY slot"
	return sqlrows.Collect(ctx, b.db, query, []any{first, last}, func(rows *sql.Rows, h *Home) error {
		var copied bool
		if err := rows.Scan(&h.Slot, &h.Epoch, &copied); err != nil {
			return err
		}
		h.Here = !copied
		return nil
	})
}

// Release ends the home of a slot here: the fence row goes to epoch, which refuses every call of before, and says copy.
// take writes down what the slot's accounts have; rows are the barrier rows of the branches that touched them. What it
// gave is kept, so that a repeat answers the same. Durable on nil. ErrStale when the slot has been at a higher epoch.
func (b *Barrier) Release(ctx context.Context, slot int, epoch int64, take func(tx *sql.Tx, rows []Row) (json.RawMessage, error)) error {
	return b.change(ctx, []int{slot}, func(tx *sql.Tx, f *facts) error {
		row := f.fences[slot]
		if row.copied || row.epoch >= epoch {
			return b.requireReleased(ctx, tx, row, slot, epoch)
		}
		if _, err := tx.ExecContext(ctx, "DELETE FROM "+b.beside("released")+" WHERE slot = "+b.dialect.arg(1)+" AND let_go = 0", slot); err != nil {
			return err
		}
		if err := b.keep(ctx, tx, Home{Slot: slot, Epoch: epoch}, false, func(tx *sql.Tx, _ int, rows []Row) (json.RawMessage, error) { return take(tx, rows) }); err != nil {
			return err
		}
		if err := b.setPolicy(ctx, tx, slot, Policy{}); err != nil {
			return err
		}
		return b.setFence(ctx, tx, Home{Slot: slot, Epoch: epoch})
	})
}

// requireReleased answers a release that can only be a repeat.
func (b *Barrier) requireReleased(ctx context.Context, tx *sql.Tx, row fenceRow, slot int, epoch int64) error {
	if has, err := b.hasReleased(ctx, tx, slot, epoch); err != nil || has {
		return err
	}
	return fmt.Errorf("%w: slot %d is at epoch %d, copy %v, and has no release at %d", ErrStale, slot, row.epoch, row.copied, epoch)
}

func (b *Barrier) hasReleased(ctx context.Context, q interface {
	QueryRowContext(context.Context, string, ...any) *sql.Row
}, slot int, epoch int64) (bool, error) {
	n := 0
	err := q.QueryRowContext(ctx, "SELECT count(*) FROM "+b.beside("released")+" WHERE slot = "+b.dialect.arg(1)+" AND epoch = "+b.dialect.arg(2)+" AND let_go = 0", slot, epoch).Scan(&n)
	return n > 0, err
}

// Released reads what a release gave, or what a demotion let go; nil when there was none at that epoch.
func (b *Barrier) Released(ctx context.Context, slot int, epoch int64) ([]byte, error) {
	var raw []byte
	err := b.db.QueryRowContext(ctx, "SELECT snapshot FROM "+b.beside("released")+" WHERE slot = "+b.dialect.arg(1)+" AND epoch = "+b.dialect.arg(2), slot, epoch).Scan(&raw)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return unpacked(raw)
}

// LastReleased reads what the last release of a slot below an epoch gave; nil when there was none. What a demotion let go is
// no release: its holds live elsewhere.
func (b *Barrier) LastReleased(ctx context.Context, slot int, below int64) ([]byte, error) {
	var raw []byte
	a := b.dialect.arg
	err := b.db.QueryRowContext(ctx, "SELECT snapshot FROM "+b.beside("released")+" WHERE slot = "+a(1)+" AND epoch < "+a(2)+" AND let_go = 0 ORDER BY epoch DESC LIMIT 1", slot, below).Scan(&raw)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return unpacked(raw)
}

// Adopt makes this database the home of a slot at epoch. raw is what a release gave, nil where nothing was released. give
// takes over what the accounts have; fresh are the barrier rows that were not here: what they stand for has not happened
// here. Durable on nil; a slot that has its home here at that epoch is left as it is. ErrStale when it has been at a higher
// epoch.
func (b *Barrier) Adopt(ctx context.Context, slot int, epoch int64, raw []byte, give func(tx *sql.Tx, data json.RawMessage, all, fresh []Row) error) error {
	return b.AdoptAll(ctx, []history.Release{{Slot: slot, Epoch: epoch, Snapshot: raw}}, func(tx *sql.Tx, _ int, data json.RawMessage, all, fresh []Row) error {
		return give(tx, data, all, fresh)
	})
}

// Refuse makes every later call of the transaction refused that carries an epoch below the one given, and writes a
// tombstone for each branch that has not been here, so that a late try is refused too. It tells of each branch what had
// been here: none, tried, confirmed, cancelled. Durable on nil; ErrStale when the slot has been at a higher epoch.
func (b *Barrier) Refuse(ctx context.Context, gid string, epoch int64, branches []string) (map[string]string, error) {
	out := map[string]string{}
	n := SlotOf(gid)
	err := b.change(ctx, []int{n}, func(tx *sql.Tx, f *facts) error {
		row := f.fences[n]
		if row.epoch > epoch {
			return fmt.Errorf("%w: slot %d is at epoch %d, not %d", ErrStale, n, row.epoch, epoch)
		}
		for _, br := range branches {
			was, err := b.been(ctx, tx, gid, br)
			if err != nil {
				return err
			}
			out[br] = was
			if was == "none" {
				if _, err := b.insertRows(ctx, tx, -1, []Row{{TransType: "tcc", Gid: gid, BranchID: br, Op: OpTry, BarrierID: "01", Reason: OpFence}}); err != nil {
					return err
				}
			}
		}
		a := b.dialect.arg // home or copy stays, and since when
		_, err := tx.ExecContext(ctx, "UPDATE "+b.dialect.fence()+" SET epoch = "+a(1)+" WHERE slot = "+a(2), epoch, n)
		return err
	})
	return out, err
}

// OpFence is the reason of a tombstone that Refuse wrote.
const OpFence = "fence"

func (b *Barrier) been(ctx context.Context, tx *sql.Tx, gid, branch string) (string, error) {
	rows, err := b.rowsOfBranches(ctx, tx, []BranchKey{{gid, branch}})
	was := "none"
	for _, r := range rows {
		switch {
		case r.Op == OpConfirm:
			was = "confirmed"
		case r.Op == OpCancel:
			was = "cancelled"
		case r.Op == OpTry && r.Reason == OpTry && was == "none":
			was = "tried"
		}
	}
	if err != nil || was != "none" {
		return was, err
	}
	heads, err := b.entryHeads(ctx, tx, []string{gid})
	if heads[BranchKey{gid, branch}].isPosted { // It has lost its outcome.
		was = "confirmed"
	}
	return was, err
}

// BranchKey names a branch.
type BranchKey struct {
	Gid    string `json:"gid"`
	Branch string `json:"branch"`
}

// opsAtOnce bounds the gids of one statement: SQLite's driver finds n parameters in n² steps.
const opsAtOnce = 50

// Ops reads the barrier rows of branches: for each that has any, its ops with the op that wrote the row, of the first barrier
// call alone.
func (b *Barrier) Ops(ctx context.Context, branches []BranchKey) (map[BranchKey]map[string]string, error) {
	return b.opsOf(ctx, Reading(b.db), branches)
}

// change runs work under the exclusive locks of slots, a few times if it falls to a deadlock.
func (b *Barrier) change(ctx context.Context, slots []int, work func(tx *sql.Tx, f *facts) error) error {
	return (&cleaning{b: b}).change(ctx, slots, work)
}

func (c *cleaning) change(ctx context.Context, slots []int, work func(tx *sql.Tx, f *facts) error) error {
	locks, err := exclusive(slots)
	if err != nil {
		return err
	}
	return c.inTx(ctx, func(tx *sql.Tx) error {
		f, err := c.b.dialect.enter(ctx, tx, locks, nil)
		if err != nil {
			return err
		}
		return work(tx, f)
	})
}

// exclusive are the exclusive locks of slots, in the order in which they are taken.
func exclusive(slots []int) ([]lock, error) {
	locks := make([]lock, 0, len(slots))
	for _, n := range slots {
		if n < 0 || n >= SlotCount {
			return nil, fmt.Errorf("%w: slot %d", ErrInvalid, n)
		}
		locks = append(locks, lock{slot: n, exclusive: true})
	}
	sortLocks(locks)
	return locks, nil
}

func (b *Barrier) setFence(ctx context.Context, tx *sql.Tx, h Home) error {
	return b.setFences(ctx, tx, []Home{h})
}

func sortLocks(locks []lock) {
	slices.SortFunc(locks, func(x, y lock) int { return x.slot - y.slot })
}
