package ledger

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// branches reads what the book has of branches: their legs, their entries, and what was posted for them once more.
func (s Slots) branches(ctx context.Context, db *sql.DB, ids []any, gids []any, into map[string]*Branch) error {
	if err := s.legsIn(ctx, db, ids, into); err != nil {
		return err
	}
	if err := s.sides(ctx, db, ids, into); err != nil {
		return err
	}
	return sqlrows.Each(ctx, db, s.q("SELECT id, gid, branch FROM {p}transfer WHERE gid IN (?"+strings.Repeat(", ?", len(gids)-1)+") AND kind = 'hold' AND gid <> '' AND id <> "+s.ownID()+
		" AND leg = 0 AND state = 'posted' AND refunded = 0 AND total > 0 ORDER BY id"), gids, func(rows *sql.Rows) error {
		var id, gid, name string
		if err := rows.Scan(&id, &gid, &name); err != nil {
			return err
		}
		if b := into[HoldID(gid, name)]; b != nil {
			b.Again = append(b.Again, id)
		}
		return nil
	})
}

// ownID is the id that the ledger gives a branch's hold, as the index over the others has it.
func (s Slots) ownID() string {
	if s.dialect == barrier.MySQL {
		return "concat(gid, ':', branch)"
	}
	return "gid || ':' || branch"
}

func (s Slots) legsIn(ctx context.Context, db *sql.DB, ids []any, into map[string]*Branch) error {
	return sqlrows.Each(ctx, db, s.q(`SELECT id, legs, state, kind, digest, gid, branch, of_id, debit, debit_shard, credit, credit_shard, amount, currency FROM {p}transfer
		WHERE id IN (?`+strings.Repeat(", ?", len(ids)-1)+") ORDER BY id, leg"), ids, func(rows *sql.Rows) error {
		var id, state, kind, digest string
		var t Transfer
		var g Leg
		var legs, debitShard, creditShard int
		if err := rows.Scan(&id, &legs, &state, &kind, &digest, &t.Gid, &t.Branch, &t.RefundOf, &g.Debit, &debitShard, &g.Credit, &creditShard, &g.Minor, &g.Currency); err != nil {
			return err
		}
		b := into[id]
		if b == nil {
			return nil // a server that takes ids for one that differ
		}
		b.State = state
		if g.Minor > 0 {
			b.Legs = append(b.Legs, g)
		}
		// Where an account is kept in parts, its legs are not what was asked for.
		if legs == 1 && kind == kindHold && debitShard == 0 && creditShard == 0 {
			t.Legs = []Leg{g}
			b.Altered = t.digest(kindHold) != digest
		}
		return nil
	})
}

func (s Slots) sides(ctx context.Context, db Querier, ids []any, into map[string]*Branch) error {
	return sqlrows.Each(ctx, db, s.q("SELECT transfer_id, leg, account, amount, currency, direction FROM {p}entry WHERE transfer_id IN (?"+strings.Repeat(", ?", len(ids)-1)+
		") ORDER BY transfer_id, leg, direction"), ids, func(rows *sql.Rows) error {
		var id, direction string
		var e Side
		if err := rows.Scan(&id, &e.Leg, &e.Account, &e.Minor, &e.Currency, &direction); err != nil {
			return err
		}
		e.Debit = direction == "debit"
		if b := into[id]; b != nil {
			b.Entries = append(b.Entries, e)
		}
		return nil
	})
}

// explainMax bounds what is listed of one account.
const explainMax = 20

// explain finds what an account's fault may come of.
func (s Slots) explain(ctx context.Context, tx *sql.Tx, f *AccountFault) error {
	if f.EntriesDiffer != nil {
		if err := sqlrows.Each(ctx, tx, s.q(fmt.Sprintf(`SELECT DISTINCT e.transfer_id FROM {p}entry e LEFT JOIN {p}transfer t ON t.id = e.transfer_id AND t.leg = e.leg
			WHERE e.account = ? AND t.id IS NULL ORDER BY e.transfer_id LIMIT %d`, explainMax)), []any{f.Account}, func(rows *sql.Rows) error {
			var id string
			err := rows.Scan(&id)
			f.Phantoms = append(f.Phantoms, id)
			return err
		}); err != nil {
			return err
		}
	}
	if f.Have[0] >= f.Fold[0] && f.Have[2] >= f.Fold[2] {
		return nil
	}
	return sqlrows.Each(ctx, tx, s.q(fmt.Sprintf("SELECT id, gid, branch, amount FROM {p}transfer WHERE (debit = ? OR credit = ?) AND kind = 'hold' AND state = 'voided' AND gid <> '' AND of_id = '' AND id <> %s ORDER BY id LIMIT %d",
		s.ownID(), explainMax)), []any{f.Account, f.Account}, func(rows *sql.Rows) error {
		var t TwiceVoided
		err := rows.Scan(&t.ID, &t.Gid, &t.Branch, &t.Minor)
		f.Twice = append(f.Twice, t)
		return err
	})
}

// EndedAs is branch.Restorable's.
func (s Slots) EndedAs(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) (string, error) {
	h, err := s.header(ctx, tx, HoldID(k.Gid, k.Branch), "{exclusive}")
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return "", nil
	case err != nil:
		return "", err
	case h.state == "posted":
		return barrier.OpConfirm, nil
	case h.state == "voided":
		return barrier.OpCancel, nil
	}
	return "", nil
}

// OpenHolds is branch.Restorable's.
func (s Slots) OpenHolds(ctx context.Context, db *sql.DB, before int64, after string, limit int) ([]branch.OpenHold, error) {
	return s.holdsBetween(ctx, db, "created_us", math.MinInt64, before*1000, after, limit)
}

// PostedHolds is branch.Restorable's.
func (s Slots) PostedHolds(ctx context.Context, db *sql.DB, from, before int64, after string, limit int) ([]branch.OpenHold, error) {
	return s.holdsBetween(ctx, db, "settled_us", from*1000, before*1000, after, limit)
}

// holdsQuery lists open holds by when they were made (created_us), or posted ones by when that was (settled_us). Both have an index: a page
// costs what it has, however large the book is.
func (s Slots) holdsQuery(at string, limit int) string {
	where := "state = 'pending'"
	if at == "settled_us" {
		where = "state = 'posted' AND settled_us > 0 AND gid <> ''"
	} else if s.dialect == barrier.MySQL {
		at = "open_us" // the same, of open holds alone
	}
	return s.q(fmt.Sprintf(`SELECT id, gid, branch, debit, credit, amount, currency, %[1]s FROM {p}transfer WHERE kind = 'hold' AND leg = 0 AND %[2]s
		AND %[1]s >= ? AND %[1]s < ? AND (%[1]s > ? OR id > ?) ORDER BY %[1]s, id LIMIT %[3]d`, at, where, limit))
}

// holdsBetween lists holds of a time (unix µs), from behind one on, by the account that their payloads name.
func (s Slots) holdsBetween(ctx context.Context, db *sql.DB, at string, from, before int64, after string, limit int) ([]branch.OpenHold, error) {
	if after != "" {
		if err := db.QueryRowContext(ctx, s.q("SELECT "+at+" FROM {p}transfer WHERE id = ? AND leg = 0"), after).Scan(&from); err != nil {
			return nil, fmt.Errorf("ledger: list holds from behind %q on, which is not what it was: ask from the beginning: %w", after, err)
		}
	}
	out := []branch.OpenHold{}
	err := sqlrows.Each(ctx, db, s.holdsQuery(at, limit), []any{from, before, from, after}, func(rows *sql.Rows) error {
		h := branch.OpenHold{Held: branch.Held{Debit: true}}
		var credit string
		var us int64
		err := rows.Scan(&h.ID, &h.Gid, &h.Branch, &h.Account, &credit, &h.Amount, &h.Currency, &us)
		if h.Since = us / 1000; h.Account == Passage(h.Currency) { // the customer's side, as a payload names it
			h.Account, h.Debit = credit, false
		}
		out = append(out, h)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ledger: list holds: %w", err)
	}
	return out, nil
}

// lackingMax bounds one page of branches that the barrier proves and the book lacks.
const lackingMax = 1000

// Unposted is branch.Posting's: the accounts' counters may be right where a whole transfer is missing, and only the barrier knows.
func (s Slots) Unposted(ctx context.Context, db *sql.DB, table string, after barrier.BranchKey) ([]barrier.BranchKey, error) {
	return s.lacking(ctx, db, table, barrier.OpConfirm, " AND t.state = 'posted'", "", after)
}

// Unheld is branch.Posting's: what is posted or voided has ended, whatever the barrier has.
func (s Slots) Unheld(ctx context.Context, db *sql.DB, table string, after barrier.BranchKey) ([]barrier.BranchKey, error) {
	return s.lacking(ctx, db, table, barrier.OpTry, "", " AND NOT EXISTS (SELECT 1 FROM "+table+` e
		WHERE e.trans_type = 'tcc' AND e.gid = b.gid AND e.branch_id = b.branch_id AND e.op IN ('confirm', 'cancel') AND e.barrier_id = '01')`, after)
}

// lacking lists branches whose op ran by the barrier, and that have no such transfer here.
func (s Slots) lacking(ctx context.Context, db *sql.DB, table, op, such, and string, after barrier.BranchKey) ([]barrier.BranchKey, error) {
	id := "b.gid || ':' || b.branch_id"
	if s.dialect == barrier.MySQL {
		id = "concat(b.gid, ':', b.branch_id)"
	}
	out := []barrier.BranchKey{}
	err := sqlrows.Each(ctx, db, s.q(fmt.Sprintf(`SELECT b.gid, b.branch_id FROM %s b LEFT JOIN {p}transfer t ON t.id = %s AND t.leg = 0%s
		WHERE b.trans_type = 'tcc' AND b.op = ? AND b.reason = b.op AND b.barrier_id = '01' AND t.id IS NULL%s
			AND (b.gid > ? OR b.gid = ? AND b.branch_id > ?) ORDER BY b.gid, b.branch_id LIMIT %d`, table, id, such, and, lackingMax)), []any{op, after.Gid, after.Gid, after.Branch}, func(rows *sql.Rows) error {
		var k barrier.BranchKey
		err := rows.Scan(&k.Gid, &k.Branch)
		out = append(out, k)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ledger: list branches with a %s that the book lacks: %w", op, err)
	}
	return out, nil
}
