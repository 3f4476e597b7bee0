package sdktables

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
	"github.com/lockstep-tx/lockstep/chaos/seed"
)

const ofBranch = " WHERE gid = ? AND branch_id = ?"

// Plant injects one drift in one transaction.
func (t Tables) Plant(ctx context.Context, class seed.Class, at seed.Target, rnd *rand.Rand) (seed.Planted, error) {
	p := seed.Planted{Class: class, Gid: at.Gid, Branch: at.Branch, Account: at.Account}
	n := 1 + rnd.Int64N(89)
	o, err := t.outcomeOf(ctx, p.Gid, p.Branch)
	if err != nil {
		return p, fmt.Errorf("read the outcome of %s: %w", p.Gid, err)
	}
	dropEnd := dropBarrierRow(p, "cancel")
	if at.Commit {
		dropEnd = dropConfirm(p, o)
	}
	var steps []statement
	switch class {
	case seed.D01, seed.D02:
		steps = []statement{setEntry(p, "state = ?", "pending"), dropEnd}
		if o.replacesTry() { // The confirm has removed the hold's mark and the try's row.
			steps = append(steps, stmt("UPDATE lockstep_entry SET payload = concat(CAST(? AS char), payload)"+ofBranch, o.holdMark(), p.Gid, p.Branch), addBarrierRow(p, "try"))
		}
	case seed.D05:
		steps = []statement{addBarrierRow(p, "confirm"), setEntry(p, "state = ?", "posted")}
		if rnd.IntN(2) == 0 {
			steps[0] = o.withLine()
		}
	case seed.D06:
		steps = []statement{t.addBalance(at.Account, n*(1-2*rnd.Int64N(2)))}
	case seed.D07:
		steps = []statement{setEntry(p, "amount = amount + ?", n)}
	case seed.D08:
		p.Other, steps = at.Other, []statement{setEntry(p, "account = ?", at.Other)}
	case seed.D09:
		p.Gid, p.Branch = "", fmt.Sprintf("phantom-%d", rnd.Int64())
		steps = []statement{copyEntry(at, p, "posted")}
	case seed.D10:
		p.Gid = fmt.Sprintf("ghost-%d", rnd.Int64())
		steps = []statement{copyEntry(at, p, "pending")}
	case seed.D11:
		p.LostTry, steps = o.replacesTry(), []statement{dropEnd}
	case seed.D12:
		steps = []statement{setEntry(p, "state = ?", "pending")}
		if at.Commit {
			steps = []statement{dropEntry(p)}
		}
	case seed.D13:
		steps = []statement{dropEntry(p), dropEnd}
		if o.mark == "" {
			steps = append(steps, dropBarrierRow(p, "try"))
		}
	case seed.D23:
		p.Other, steps = at.Other, []statement{t.addBalance(at.Account, n), t.addBalance(at.Other, -n)}
	case seed.D24:
		steps = []statement{setEntry(p, "amount = amount * ?", 100)}
		if rnd.IntN(2) == 0 {
			steps = []statement{setEntry(p, "currency = ?", "USD")}
		}
	default:
		return p, fmt.Errorf("drift class %s cannot be injected into replicated accounts", class)
	}
	p.Variant = strings.ReplaceAll(fmt.Sprintf("%.70s %v", t.names.Replace(steps[0].text), steps[0].args), "\n", `\n`)
	return p, t.exec(ctx, steps...)
}

// Undo removes drift that needs manual review, as an operator would.
func (t Tables) Undo(ctx context.Context, p seed.Planted) error {
	switch p.Class {
	case seed.D05:
		o, err := t.outcomeOf(ctx, p.Gid, p.Branch)
		if err != nil {
			return fmt.Errorf("read the outcome of %s: %w", p.Gid, err)
		}
		return t.exec(ctx, setEntry(p, "state = ?", "voided"), dropConfirm(p, o))
	case seed.D09, seed.D10:
		return t.exec(ctx, dropEntry(p))
	default:
		return fmt.Errorf("drift class %s cannot be undone by SQL", p.Class)
	}
}

func (t Tables) addBalance(account string, units int64) statement {
	sum := "{available} + " + accounttable.Decimal(units, t.scale)
	if t.scale > 0 { // SQLite adds in floating point.
		sum = fmt.Sprintf("round(%s, %d)", sum, t.scale)
	}
	where, key := t.accounts.Where(account)
	return stmt("UPDATE {accounts} SET {available} = "+sum+where, key...)
}

func setEntry(p seed.Planted, assignment string, value any) statement {
	return stmt("UPDATE lockstep_entry SET "+assignment+ofBranch, value, p.Gid, p.Branch)
}

func dropEntry(p seed.Planted) statement {
	return stmt("DELETE FROM lockstep_entry"+ofBranch, p.Gid, p.Branch)
}

func dropBarrierRow(p seed.Planted, op string) statement {
	return stmt("DELETE FROM {barrier}"+ofBranch+" AND op = ?", p.Gid, p.Branch, op)
}

func addBarrierRow(p seed.Planted, op string) statement {
	return stmt("INSERT INTO {barrier} (trans_type, gid, branch_id, op, barrier_id, reason) VALUES ('tcc', ?, ?, ?, '01', ?)", p.Gid, p.Branch, op, op)
}

// dropConfirm deletes a branch's confirm row, or the line that replaces it.
func dropConfirm(p seed.Planted, o outcome) statement {
	if o.mark == "" {
		return dropBarrierRow(p, "confirm")
	}
	return o.withoutLine()
}

func copyEntry(from seed.Target, to seed.Planted, state string) statement {
	const copied = "participant, account, amount, currency, debit, handler, payload, risk_epoch, checksum"
	return stmt("INSERT INTO lockstep_entry (gid, branch_id, state, changed_ms, "+copied+") SELECT ?, ?, ?, 1000, "+copied+" FROM lockstep_entry"+ofBranch,
		to.Gid, to.Branch, state, from.Gid, from.Branch)
}
