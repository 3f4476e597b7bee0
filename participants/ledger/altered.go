package ledger

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file finds transfers that were altered together with their entries. Both agree then, and only the digest that was written when
// they were entered tells: while one stands, an account's entries prove no counter.

// AlteredTransfer is a transfer that is not what was entered, by its digest.
type AlteredTransfer struct {
	ID string `json:"id"`
	barrier.BranchKey
	// Want is what was entered, where the digest proves it of an account that differs: the transfer was moved from there to Now.
	Want *branch.Held `json:"want,omitempty"`
	Now  string       `json:"now,omitempty"`
	// Legs is how many it has: one of several is set right by a person.
	Legs int `json:"legs"`
}

// digested is a transfer as its rows have it.
type digested struct {
	Transfer
	kind, state, was string // was is the digest
	parts            bool   // an account is kept in parts: its legs are not what was asked for
}

// with says whether the digest proves the legs, one of them another.
func (t *digested) with(i int, leg Leg) bool {
	was := t.Transfer
	was.Legs = slices.Clone(t.Legs)
	was.Legs[i] = leg
	return was.digest(t.kind) == t.was
}

// eachAltered reads the transfers whose digests can be held against their rows, and calls f for those that differ.
func (l *Ledger) eachAltered(ctx context.Context, q Querier, and string, args []any, f func(*digested)) error {
	var t *digested
	end := func() {
		if t != nil && !t.parts && !t.with(0, t.Legs[0]) {
			f(t)
		}
		t = nil
	}
	for _, order := range []string{" AND legs = 1", " AND legs > 1 ORDER BY id, leg"} { // few have several, and only they are sorted
		if err := sqlrows.Each(ctx, q, l.q(`SELECT id, kind, state, digest, gid, branch, of_id, debit, debit_shard, credit, credit_shard, amount, currency FROM {p}transfer
			WHERE kind IN ('hold', 'transfer') AND state <> 'voided'`+and+order), args, func(rows *sql.Rows) error {
			var row digested
			var g Leg
			var debitShard, creditShard int
			if err := rows.Scan(&row.ID, &row.kind, &row.state, &row.was, &row.Gid, &row.Branch, &row.RefundOf, &g.Debit, &debitShard, &g.Credit, &creditShard, &g.Minor, &g.Currency); err != nil {
				return err
			}
			if t == nil || t.ID != row.ID {
				end()
				t = &row
			}
			g.Debit, g.Credit = strings.TrimSuffix(g.Debit, clearingSuffix), strings.TrimSuffix(g.Credit, clearingSuffix)
			t.Legs = append(t.Legs, g)
			t.parts = t.parts || debitShard > 0 || creditShard > 0 || g.Minor == 0
			return nil
		}); err != nil {
			return err
		}
		end()
	}
	return nil
}

// alteredBeside lists with each fault the altered transfers that it may come of. That is the one look at every transfer, and only where
// counters differ.
func (l *Ledger) alteredBeside(ctx context.Context, q Querier, faults []AccountFault) error {
	if !slices.ContainsFunc(faults, func(f AccountFault) bool { return f.Have != f.Fold }) {
		return nil
	}
	return l.eachAltered(ctx, q, "", nil, func(t *digested) {
		out := AlteredTransfer{ID: t.ID, BranchKey: barrier.BranchKey{Gid: t.Gid, Branch: t.Branch}, Legs: len(t.Legs)}
		for i := range faults {
			if out.Want == nil {
				out.Want, out.Now = t.movedFrom(faults[i].Account)
			}
		}
		for i := range faults {
			if f := &faults[i]; len(f.Altered) < explainMax && f.mayComeOf(t, out.Want) {
				f.Altered = append(f.Altered, out)
			}
		}
	})
}

// movedFrom says what a transfer did to an account, if it was moved from there, and to which account.
func (t *digested) movedFrom(account string) (*branch.Held, string) {
	for i, g := range t.Legs {
		debit, credit := g, g
		if debit.Debit = account; t.with(i, debit) {
			return &branch.Held{Account: account, Amount: g.Minor, Currency: g.Currency, Debit: true}, g.Debit
		}
		if credit.Credit = account; t.with(i, credit) {
			return &branch.Held{Account: account, Amount: g.Minor, Currency: g.Currency}, g.Credit
		}
	}
	return nil, ""
}

// mayComeOf says whether counters may differ because a transfer was altered. One that was moved from an unknown account may be what
// any account lacks; a hold of which nothing is proven is no more than that, for it may be forged.
func (f *AccountFault) mayComeOf(t *digested, was *branch.Held) bool {
	on := was != nil && was.Account == f.Account || slices.ContainsFunc(t.Legs, func(g Leg) bool { return g.Debit == f.Account || g.Credit == f.Account })
	if t.state == "pending" {
		return on && was != nil && (f.Have[0] != f.Fold[0] || f.Have[2] != f.Fold[2])
	}
	lacks := f.Have[1] > f.Fold[1] || f.Have[3] > f.Fold[3]
	return (f.Have[1] != f.Fold[1] || f.Have[3] != f.Fold[3]) && (on || was == nil && lacks)
}

// stillAltered refuses what goes by an account's entries while transfers that its fault may come of are not what was entered.
func (l *Ledger) stillAltered(ctx context.Context, q Querier, f *AccountFault) error {
	switch {
	case f.Altered == nil:
		return fmt.Errorf("%w: account %q: the finding does not say whether transfers were altered with their entries: run the reconciliation again", barrier.ErrRefused, f.Account)
	case len(f.Altered) == 0:
		return nil
	}
	var ids []any
	for _, t := range f.Altered {
		ids = append(ids, t.ID)
	}
	var still []string
	if err := l.eachAltered(ctx, q, " AND id IN (?"+strings.Repeat(", ?", len(ids)-1)+")", ids, func(t *digested) { still = append(still, t.ID) }); err != nil {
		return err
	}
	if len(still) > 0 {
		return fmt.Errorf("%w: account %q: transfers %v are not what was entered, by their digests, so that the entries prove no counter before they are", barrier.ErrRefused, f.Account, still)
	}
	if len(ids) == explainMax {
		return fmt.Errorf("%w: account %q: more transfers may be altered than the finding lists: run the reconciliation again", barrier.ErrRefused, f.Account)
	}
	return nil
}
