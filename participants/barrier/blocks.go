package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Block stops the debits of an account whose state is known to be incomplete, so that the rest of its slot can be used.
type Block struct {
	Slot int `json:"slot"`
	// Account is "" if it is unknown. The block then applies to the whole slot.
	Account string `json:"account"`
	// BranchKey is the committed branch that the account lacks. The block ends when that branch is applied.
	// A block without a branch ends with Unblock.
	BranchKey
	// Hold means that the account lacks only the branch's hold, so a cancel also ends the block.
	Hold  bool   `json:"hold,omitempty"`
	Cause string `json:"cause"`
}

// migrateBlocks creates the table of blocks, unless the database user may not. Without it, adoptions fail for the whole slot.
func migrateBlocks(ctx context.Context, db *sql.DB, d dialect, kind Dialect) error {
	return migrateOptional(ctx, db, d, kind, format.Blocks, "blocked", `slot int NOT NULL, account varchar(255) NOT NULL,
		gid varchar(128) NOT NULL, branch_id varchar(128) NOT NULL, is_hold boolean NOT NULL, cause text NOT NULL, PRIMARY KEY (slot, account, gid, branch_id)`)
}

// Block stores a block. tx must hold the slot's exclusive lock, as in Fenced and Adopt.
func (b *Barrier) Block(ctx context.Context, tx *sql.Tx, block Block) error {
	defer b.blockCache.Store(nil)
	cause, branch := storedCause(block.Cause), b.storedBranch(block)
	result, err := tx.ExecContext(ctx, b.insertNew("blocked (slot, account, gid, branch_id, is_hold, cause)", b.tuples(1, 6)), block.Slot, block.Account, block.Gid, branch, block.Hold, b.tagged(cause))
	if err != nil {
		return err
	}
	if inserted, err := result.RowsAffected(); err != nil || inserted > 0 || block.Gid == "" {
		return err
	}
	// If another participant has stored this branch's block, it must now bind both.
	arg := b.dialect.arg
	key := "slot = " + arg(2) + " AND account = " + arg(3) + " AND gid = " + arg(4) + " AND branch_id = " + arg(5)
	_, err = tx.ExecContext(ctx, "UPDATE "+b.beside("blocked")+" SET cause = "+arg(1)+" WHERE "+key+" AND "+b.hasOtherTag(), cause, block.Slot, block.Account, block.Gid, branch)
	return err
}

// Unblock removes an account's blocks that have no branch.
func (b *Barrier) Unblock(ctx context.Context, tx *sql.Tx, account string) error {
	_, err := tx.ExecContext(ctx, "DELETE FROM "+b.beside("blocked")+" WHERE gid = '' AND account = "+b.dialect.arg(1)+" AND "+b.bindsOwner(), account)
	return err
}

// UnblockVoid removes the blocks that wait for a branch which will never be applied, because an operator has voided it.
func (b *Barrier) UnblockVoid(ctx context.Context, k BranchKey) error {
	_, err := b.db.ExecContext(ctx, "DELETE FROM "+b.beside("blocked")+" WHERE gid = "+b.dialect.arg(1)+" AND branch_id = "+b.dialect.arg(2), k.Gid, k.Branch)
	return unlessUnavailable(err)
}

// Isolate runs one account's part of an adoption. If work fails, Isolate undoes it and blocks the account.
func (b *Barrier) Isolate(ctx context.Context, tx *sql.Tx, account string, work func() error) error {
	if err := b.dialect.savepoint(ctx, tx, "SAVEPOINT adoption"); err != nil {
		return err
	}
	if cause := work(); cause != nil {
		if b.dialect.retryable(cause) {
			return cause
		}
		err := b.dialect.savepoint(ctx, tx, "ROLLBACK TO SAVEPOINT adoption")
		if err == nil {
			err = b.Block(ctx, tx, Block{Slot: SlotOf(account), Account: account, Cause: history.AdoptionRefused + cause.Error()})
		}
		if err != nil {
			return errors.Join(cause, err)
		}
	}
	return b.dialect.savepoint(ctx, tx, "RELEASE SAVEPOINT adoption")
}

// Blocks returns one active block for each blocked account, with only the gid of its branch.
func (b *Barrier) Blocks(ctx context.Context) ([]Block, error) {
	var blocks []Block
	err := sqlrows.Each(ctx, Reading(b.db), b.blocksQuery(b.dialect.arg(1), ""), b.blockEndedArgs(), func(rows *sql.Rows) error {
		block, err := scanBlock(rows)
		blocks = append(blocks, block)
		return err
	})
	return blocks, unlessUnavailable(err)
}

// BlocksFor is Blocks for the slot of a call's account. Use it in the call's transaction.
func (b *Barrier) BlocksFor(ctx context.Context, tx *sql.Tx, call *Call) ([]Block, error) {
	all, err := b.BlocksForAll(ctx, tx, []*Call{call})
	return all[0], err
}

// BlocksForAll is BlocksFor for each of some calls, with one query.
func (b *Barrier) BlocksForAll(ctx context.Context, tx *sql.Tx, calls []*Call) ([][]Block, error) {
	var slots []int
	for _, call := range calls {
		mayBeBlocked := call.moved || call.recovered // The blocks of an adoption or a recovery must apply at once.
		if !mayBeBlocked && (call.hasCopies || call.Account.Epoch >= RegionsFrom) {
			recent, err := b.recentBlocks(ctx, tx)
			if err != nil {
				return make([][]Block, len(calls)), err
			}
			mayBeBlocked = len(recent[call.account()]) > 0
		}
		if mayBeBlocked {
			slots = append(slots, call.account())
		}
	}
	bySlot, err := b.blocksOfSlots(ctx, tx, slots)
	all := make([][]Block, len(calls))
	for i, call := range calls {
		all[i] = bySlot[call.account()]
	}
	return all, err
}

// blocksMaxAge is how late a block can take effect in a slot that has never moved. It saves those slots a query for each try.
const blocksMaxAge = time.Second

// blockCache is immutable.
type blockCache struct {
	readAt time.Time
	bySlot map[int][]Block
}

func (b *Barrier) recentBlocks(ctx context.Context, tx *sql.Tx) (_ map[int][]Block, err error) {
	if cached := b.blockCache.Load(); cached != nil && time.Since(cached.readAt) < blocksMaxAge {
		return cached.bySlot, nil
	}
	fresh, slots := &blockCache{readAt: time.Now()}, make([]int, SlotCount)
	for n := range slots {
		slots[n] = n
	}
	if fresh.bySlot, err = b.blocksOfSlots(ctx, tx, slots); err != nil {
		return nil, err
	}
	b.blockCache.Store(fresh)
	return fresh.bySlot, nil
}

// IsBlocked reports whether an account, or its whole slot, has an active block.
func (b *Barrier) IsBlocked(ctx context.Context, tx *sql.Tx, account string) (bool, error) {
	blocked, err := b.AreBlocked(ctx, tx, []string{account})
	return blocked[account], err
}

// AreBlocked is IsBlocked for each of some accounts, with one query.
func (b *Barrier) AreBlocked(ctx context.Context, tx *sql.Tx, accounts []string) (map[string]bool, error) {
	return b.haveBlock(ctx, tx, accounts, func(Block) bool { return true })
}

// AreDamaged is AreBlocked for the blocks that stop every try and read.
func (b *Barrier) AreDamaged(ctx context.Context, tx *sql.Tx, accounts []string) (map[string]bool, error) {
	return b.haveBlock(ctx, tx, accounts, func(block Block) bool { return history.IsDamageBlock(block.Cause) })
}

func (b *Barrier) haveBlock(ctx context.Context, tx *sql.Tx, accounts []string, counts func(Block) bool) (map[string]bool, error) {
	slots := make([]int, len(accounts))
	for i, account := range accounts {
		slots[i] = SlotOf(account)
	}
	bySlot, err := b.blocksOfSlots(ctx, tx, slots)
	blocked := map[string]bool{}
	for i, account := range accounts {
		blocked[account] = slices.ContainsFunc(bySlot[slots[i]], func(block Block) bool {
			return (block.Account == account || block.Account == "") && counts(block)
		})
	}
	return blocked, err
}

// Unadopted returns the blocks that adoptions have left in some slots, one for each account.
func (b *Barrier) Unadopted(ctx context.Context, tx *sql.Tx, slots []int) ([]Block, error) {
	bySlot, err := b.blocksOfSlots(ctx, tx, slots)
	var blocks []Block
	for _, slot := range slots {
		blocks = append(blocks, bySlot[slot]...)
	}
	return slices.DeleteFunc(blocks, func(block Block) bool { return !history.IsAdoptionBlock(block.Cause) }), err
}

func (b *Barrier) blocksOfSlots(ctx context.Context, tx *sql.Tx, slots []int) (map[int][]Block, error) {
	if len(slots) == 0 {
		return nil, nil
	}
	if b.kind == PostgreSQL && !b.hasBlocks.Load() { // A failed statement would abort the transaction.
		var readable bool
		err := tx.QueryRowContext(ctx, "SELECT coalesce(has_table_privilege(to_regclass($1), 'SELECT'), false)", b.beside("blocked")).Scan(&readable)
		if err != nil || !readable {
			return nil, err
		}
		b.hasBlocks.Store(true)
	}
	bySlot := map[int][]Block{}
	err := bulk.Select(ctx, tx, b.blocked, b.blocksQuery("?", " AND slot "+bulk.Keys), b.blockEndedArgs(), distinctSlots(slots), func(rows *sql.Rows) error {
		block, err := scanBlock(rows)
		bySlot[block.Slot] = append(bySlot[block.Slot], block)
		return err
	})
	return bySlot, unlessUnavailable(err)
}

// deleteEndedBlocks must run before barrier rows are cleaned, because those rows are what ends a block.
func (b *Barrier) deleteEndedBlocks(ctx context.Context) error {
	_, err := b.db.ExecContext(ctx, "DELETE FROM "+b.beside("blocked")+" WHERE "+b.blockEnded(b.dialect.arg(1)), b.blockEndedArgs()...)
	return unlessUnavailable(err)
}

// blockEnded is a condition on a row of the table. It uses placeholder for blockEndedArgs.
func (b *Barrier) blockEnded(placeholder string) string {
	exists := func(table, alias, and string) string {
		if b.kind == PostgreSQL { // This keeps the planner from hashing the whole table instead of looking up each block's branch.
			and += " OFFSET 0"
		}
		return fmt.Sprintf("EXISTS (SELECT 1 FROM %[1]s %[2]s WHERE %[2]s.gid = %[3]s.gid AND %[2]s.branch_id = %[3]s.branch_id AND %[4]s)", table, alias, b.beside("blocked"), and)
	}
	hasRow := exists(b.Table(), "r", "(r.op = 'confirm' OR r.op = 'cancel' AND is_hold)")
	if b.entries == nil {
		return hasRow
	}
	return "(" + hasRow + " OR " + exists(b.entries.table.Name, "e", b.entries.own(placeholder)+" AND e.state = 'posted'") + ")"
}

func (b *Barrier) blockEndedArgs() []any {
	if b.entries == nil {
		return nil
	}
	return []any{b.entries.participant}
}

func (b *Barrier) blocksQuery(placeholder, and string) string {
	const cause = "coalesce(min(CASE WHEN gid = '' AND branch_id LIKE '%" + damagedSuffix + "' THEN cause END), min(cause))"
	return "SELECT slot, account, min(gid), " + cause + " FROM " + b.beside("blocked") + " WHERE " + b.bindsOwner() + " AND NOT " + b.blockEnded(placeholder) + and + " GROUP BY slot, account ORDER BY account, slot"
}

func scanBlock(rows *sql.Rows) (block Block, err error) {
	err = rows.Scan(&block.Slot, &block.Account, &block.Gid, &block.Cause)
	block.Cause = untagged(block.Cause)
	return block, err
}

// unlessUnavailable ignores a missing or inaccessible table, in which this program cannot have stored a block.
func unlessUnavailable(err error) error {
	if sqlformat.IsMissingTable(err) || sqlformat.IsDenied(err) {
		return nil
	}
	return err
}
