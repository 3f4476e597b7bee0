package ledger

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file rewrites an account from a trusted definition, for a drift repair or a handover.

// adoptDefinition takes over the definition that an account had in its previous home.
func (s Slots) adoptDefinition(ctx context.Context, tx *sql.Tx, a movedAccount) error {
	if a.Definition == nil {
		return s.openAll(ctx, tx, []movedAccount{a})
	}
	w, err := parseWallet(*a.Definition)
	if err != nil {
		return err
	}
	local, revision, err := s.recordedWallet(ctx, tx, a.ID)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	newer := revision > 1 && local.at(revision).Supersedes(*a.Definition)
	if newer && w.State != Closed && local.State != Closed {
		w.State = local.State // The previous home has not received this change yet.
	}
	stored, err := s.storedWallet(ctx, tx, a.ID)
	stored.State = w.State
	if errors.Is(err, sql.ErrNoRows) || err == nil && stored != w {
		err = s.redefine(ctx, tx, w)
	} else if err == nil {
		err = s.openAll(ctx, tx, []movedAccount{{Account: w.Account}})
	}
	switch {
	case err != nil, local == w && revision >= a.Definition.Revision:
		return err
	case newer:
		return s.definitions.Put(ctx, tx, w.at(revision+1), true)
	}
	return s.definitions.Put(ctx, tx, w.at(max(a.Definition.Revision, 1)), false)
}

// redefine replaces an account's rows and opening deposit, and recomputes its counters from its entries and holds.
func (s Slots) redefine(ctx context.Context, tx *sql.Tx, w wallet) error {
	defer s.forget(w.ID)
	if err := s.lockAccount(ctx, tx, w.ID); err != nil {
		return err
	}
	if w.isWallet() {
		if err := s.openHouseAccounts(ctx, tx, w.Currency); err != nil {
			return err
		}
		if err := s.replaceDeposit(ctx, tx, w); err != nil {
			return err
		}
	}
	if err := s.requireSoundEntries(ctx, tx, w.ID); err != nil {
		return err
	}
	// sums are the pending and posted debits, then credits, of the first row that has counters.
	var sums [4]int64
	var foreign int
	err := tx.QueryRowContext(ctx, s.q(`SELECT `+s.heldOn("debit")+`, coalesce(sum(CASE WHEN direction = 'debit' THEN amount END), 0), `+s.heldOn("credit")+`,
		coalesce(sum(CASE WHEN direction = 'credit' THEN amount END), 0), count(CASE WHEN currency <> ? THEN 1 END) FROM {p}entry WHERE account = ?`), w.ID, w.ID, w.Currency, w.ID).
		Scan(&sums[0], &sums[1], &sums[2], &sums[3], &foreign)
	switch {
	case err != nil:
		return err
	case foreign > 0:
		return fmt.Errorf("%w: account %q has entries that are not in %s", barrier.ErrRefused, w.ID, w.Currency)
	case w.Mode == Split && sums[0]+sums[2] > 0:
		return fmt.Errorf("%w: split account %q has open holds; repeat the repair when they have ended", barrier.ErrRefused, w.ID)
	case !w.Overdraft && sums[0]+sums[1] > sums[3]:
		return fmt.Errorf("%w: account %q would be overdrawn by %d minor units; credit it first", barrier.ErrRefused, w.ID, sums[0]+sums[1]-sums[3])
	}
	if err := s.execAll(ctx, tx, w.ID, "DELETE FROM {p}buffer WHERE account = ?", "DELETE FROM {p}account WHERE id = ?"); err != nil {
		return err
	}
	if err := s.insertAccount(ctx, tx, w.Account); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, s.q("UPDATE {p}account SET debits_pending = ?, debits_posted = ?, credits_pending = ?, credits_posted = ? WHERE id = ? AND shard = ?"),
		sums[0], sums[1], sums[2], sums[3], w.ID, min(w.rows(), 1))
	return err
}

// requireSoundEntries refuses to derive a wallet's counters from entries that their transfers do not prove.
func (s Slots) requireSoundEntries(ctx context.Context, tx *sql.Tx, id string) error {
	if strings.HasPrefix(id, housePrefix) {
		return nil // Its counters limit nothing, and a later scan corrects them.
	}
	f, err := s.fault(ctx, tx, id)
	if err != nil {
		return err
	}
	damaged := f.EntriesDiffer
	err = s.eachAltered(ctx, tx, " AND id IN (SELECT transfer_id FROM {p}entry WHERE account = ?)", []any{id}, func(t *digested) { damaged = append(damaged, t.ID) })
	if err == nil && len(damaged) > 0 {
		err = fmt.Errorf("%w: transfer %s of account %q is damaged; repair it first", barrier.ErrRefused, damaged[0], id)
	}
	return err
}

// replaceDeposit rewrites a wallet's opening deposit if it differs, and adjusts the house account that funded it.
func (s Slots) replaceDeposit(ctx context.Context, tx *sql.Tx, w wallet) error {
	want := w.deposit()
	old, err := s.readTransfer(ctx, tx, want.ID)
	if err != nil || old.intact() && slices.Equal(old.legs(), want.Legs) {
		return err
	}
	sides, err := s.sidesOf(ctx, tx, want.ID)
	if err != nil {
		return err
	}
	var rows []transferRow
	if us, _ := s.time(); w.Deposit > 0 {
		rows = []transferRow{{ID: want.ID, Legs: 1, Kind: kindTransfer, State: "posted", Digest: want.digest(kindTransfer), Leg: want.Legs[0],
			DebitShard: insertOnly, CreditShard: min(w.rows(), 1), Total: w.Deposit, Micros: us}}
	}
	if err := s.replaceTransfer(ctx, tx, want.ID, rows); err != nil {
		return err
	}
	funding := []string{outside + w.Currency}
	if len(sides) == 0 && len(old.rows) == 0 { // A new account does not justify reading every other deposit.
		house, err := s.definition(ctx, tx, funding[0])
		if err == nil {
			_, err = tx.ExecContext(ctx, s.generic.settleMove, 0, 0, w.Deposit, 0, house.ID, house.rows())
		}
		return err
	}
	for _, side := range sides {
		if _, ok := houseAccount(side.Account, "", 0); ok && side.Account != funding[0] {
			funding = append(funding, side.Account)
		}
	}
	for _, id := range funding {
		if _, err := s.rewriteAccount(ctx, tx, id); err != nil {
			return err
		}
	}
	return nil
}

// transferRow is one row of the transfer table.
type transferRow struct {
	ID, Kind, State, Digest, Gid, Branch, Of string
	Leg
	Index, Legs, DebitShard, CreditShard int
	Total, Refunded, Micros              int64
}

// replaceTransfer replaces a transfer and its entries with posted rows. It leaves all counters alone.
func (s Slots) replaceTransfer(ctx context.Context, tx *sql.Tx, id string, rows []transferRow) error {
	err := s.execAll(ctx, tx, id, "INSERT INTO {p}mending (id) VALUES (?)", "DELETE FROM {p}entry WHERE transfer_id = ?",
		"DELETE FROM {p}mending WHERE id = ?", "DELETE FROM {p}transfer WHERE id = ?")
	exec := func(statement string, args ...any) {
		if err == nil {
			_, err = tx.ExecContext(ctx, statement, args...)
		}
	}
	for _, r := range rows {
		exec(s.generic.insertLeg, id, r.Index, r.Legs, r.Kind, r.State, r.Digest, r.Gid, r.Branch, r.Of, r.Debit, r.DebitShard, r.Credit, r.CreditShard, r.Minor, r.Currency, r.Total, r.Micros, r.Micros)
		exec(s.q("UPDATE {p}transfer SET refunded = ? WHERE id = ? AND leg = ?"), r.Refunded, id, r.Index)
		for direction, account := range map[string]string{"debit": r.Debit, "credit": r.Credit} {
			if r.Minor > 0 {
				exec(s.q("INSERT INTO {p}entry (transfer_id, leg, direction, account, amount, currency, gid, branch, posted_us) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)"),
					id, r.Index, direction, account, r.Minor, r.Currency, r.Gid, r.Branch, r.Micros)
			}
		}
	}
	return err
}

func (s Slots) execAll(ctx context.Context, tx *sql.Tx, arg string, statements ...string) error {
	for _, statement := range statements {
		if _, err := tx.ExecContext(ctx, s.q(statement), arg); err != nil {
			return err
		}
	}
	return nil
}
