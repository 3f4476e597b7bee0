package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file completes the adoption of an account that was blocked, so that the rest of its slot could serve.
//
// No money is spent twice, because:
//  1. The account takes no debit while it is blocked. Blocks stay in their database, so its slot is not released either.
//  2. A hold that was left out has a block of its own, until it is recreated or its branch ends.
//  3. The repair only adds postings, each once; see catchup.go. It never replaces the state, which may have newer credits.
//  4. The block ends only if the previous home's record equals an earlier local record plus later local postings. This database
//     then has every posting of the release, and has adopted none that the previous home lacks.

// blockWithHolds stands in for the adoption of an account that has no usable record here.
func (s *store) blockWithHolds(ctx context.Context, tx *sql.Tx, m movedAccount, cause error) error {
	block := barrier.Block{Slot: barrier.SlotOf(m.ID), Account: m.ID, Cause: history.AdoptionRefused + cause.Error()}
	blocks := []barrier.Block{block}
	for _, e := range m.Entries {
		block.BranchKey = e.key()
		block.Hold = true
		blocks = append(blocks, block)
	}
	for _, block := range blocks {
		if err := s.barrier.Block(ctx, tx, block); err != nil {
			return errors.Join(cause, err)
		}
	}
	return nil
}

// RequireAdopted must precede a planned release. A demotion must not use it, because the new home already serves.
func (s *store) RequireAdopted(ctx context.Context, tx *sql.Tx, slots []int) error {
	blocks, err := s.barrier.Unadopted(ctx, tx, slots)
	if err != nil || len(blocks) == 0 {
		return err
	}
	return fmt.Errorf("%w: slot %d cannot move until account %q is repaired; in the last move, %s", barrier.ErrOngoing, blocks[0].Slot, blocks[0].Account, blocks[0].Cause)
}

func (s *store) isUnadopted(ctx context.Context, tx *sql.Tx, id string) (bool, error) {
	blocks, err := s.barrier.Unadopted(ctx, tx, []int{barrier.SlotOf(id)})
	return slices.ContainsFunc(blocks, func(b barrier.Block) bool { return b.Account == id }), err
}

// whileUnadopted runs work under the lock of an account's slot, unless this database is its home and has adopted it.
func (s *store) whileUnadopted(ctx context.Context, id string, work func(context.Context, *sql.Tx) error) error {
	if err := barrier.CheckID("account", id, maxAccountBytes); err != nil {
		return err
	}
	anyEpoch := []barrier.SlotEpoch{{Slot: barrier.SlotOf(id), Epoch: math.MaxInt64}}
	return s.barrier.Fenced(ctx, anyEpoch, nil, func(ctx context.Context, tx *sql.Tx) error {
		isHome, homeErr := s.isHome(ctx, tx, id)
		isBlocked, blockErr := s.isUnadopted(ctx, tx, id)
		if err := errors.Join(homeErr, blockErr); err != nil || isHome && !isBlocked {
			return err
		}
		return work(ctx, tx)
	})
}

// whileBlockedAtHome is whileUnadopted, but fails at a replica.
func (s *store) whileBlockedAtHome(ctx context.Context, id string, work func(context.Context, *sql.Tx) error) error {
	return s.whileUnadopted(ctx, id, func(ctx context.Context, tx *sql.Tx) error {
		if isHome, err := s.isHome(ctx, tx, id); err != nil {
			return err
		} else if !isHome {
			return fmt.Errorf("%w: the slot of account %q is not adopted yet", barrier.ErrOngoing, id)
		}
		return work(ctx, tx)
	})
}

// restoreReleasedHolds makes up for blockWithHolds.
func (s *store) restoreReleasedHolds(ctx context.Context, in history.AccountRelease) (none struct{}, _ error) {
	data, err := barrier.ReleasedData(in.Release)
	if err != nil {
		return none, err
	}
	released, err := decodeSnapshot(in.Release.Slot, data)
	i := slices.IndexFunc(released.Accounts, func(m movedAccount) bool { return m.ID == in.Account })
	if err != nil || i < 0 || released.Released == 0 {
		return none, err
	}
	m := released.Accounts[i]
	var held []barrier.BranchKey
	err = s.whileBlockedAtHome(ctx, m.ID, func(ctx context.Context, tx *sql.Tx) error {
		if err := s.receiveRecord(ctx, tx, m.ID, &m.Record); err != nil {
			return err
		}
		return s.update(ctx, tx, m.ID, func(a *account) (err error) {
			held, err = a.recreateHolds(ctx, m)
			return err
		})
	})
	if err != nil {
		return none, err
	}
	for _, k := range held {
		if err := s.barrier.UnblockVoid(ctx, k); err != nil {
			return none, fmt.Errorf("remove the block for branch %s of %s: %w", k.Branch, k.Gid, err)
		}
	}
	return none, nil
}

// recreateHolds returns the released holds that the account now has. It skips those whose branches have ended since.
func (a *account) recreateHolds(ctx context.Context, m movedAccount) (held []barrier.BranchKey, err error) {
	if err := a.verifyEntries(ctx, pending); err != nil {
		return nil, err
	}
	if a.entries, err = a.store.entries(ctx, a.tx, keysOf(m.Entries)); err != nil {
		return nil, fmt.Errorf("read the entries of account %q: %w", a.id, err)
	}
	if m.Record.RiskEpoch > a.RiskEpoch {
		a.RiskEpoch = m.Record.RiskEpoch
		a.RiskUsed = m.Record.RiskUsed
	}
	if a.row == "" {
		a.row = a.Current
	}
	for _, e := range m.Entries {
		ops, err := a.store.barrier.OpsIn(ctx, a.tx, e.key())
		if err != nil {
			return nil, fmt.Errorf("read the barrier rows of branch %s of %s: %w", e.Branch, e.Gid, err)
		}
		if hasEnded := ops[barrier.OpConfirm] != "" || ops[barrier.OpCancel] != ""; !hasEnded && a.entries[e.key()].State == absent {
			e.State = absent
			if err := a.move(e, pending); err != nil {
				return nil, err
			}
		}
		if a.entries[e.key()].State == pending {
			held = append(held, e.key())
		}
	}
	return held, nil
}

func (s *store) unblockIfEqual(ctx context.Context, in history.AccountProof) (difference history.Difference, _ error) {
	id := in.Earlier.Account
	earlier, earlierErr := decodeAccountPage(in.Earlier)
	source, sourceErr := decodeAccountPage(in.Source)
	switch err := errors.Join(earlierErr, sourceErr); {
	case err != nil:
		return difference, err
	case in.Source.Account != id:
		return difference, fmt.Errorf("%w: the pages are of the accounts %q and %q", barrier.ErrInvalid, id, in.Source.Account)
	case earlier.Record == nil || source.Record == nil:
		return history.Difference{Cause: fmt.Sprintf("account %q has no intact record in one of the regions; run `lockstep drift run`", id)}, nil
	}
	err := s.inSnapshot(ctx, func(tx *sql.Tx) (err error) {
		difference, err = s.detached(tx, id, *earlier.Record).differenceFrom(ctx, source, earlier.Postings)
		return err
	})
	if err != nil || difference.Cause != "" {
		return difference, err
	}
	err = s.whileBlockedAtHome(ctx, id, func(ctx context.Context, tx *sql.Tx) error {
		if err := s.barrier.Unblock(ctx, tx, id); err != nil {
			return err
		}
		lacksHold, err := s.isUnadopted(ctx, tx, id)
		if err == nil && lacksHold {
			return fmt.Errorf("%w: account %q still lacks a hold of its release", barrier.ErrOngoing, id)
		}
		return err
	})
	return difference, err
}

// differenceFrom applies rule 4 to a detached account, whose newest postings are included. A wrong choice of the later
// postings only makes the records differ.
func (a *account) differenceFrom(ctx context.Context, source accountContent, included []entry) (none history.Difference, _ error) {
	s, want := a.store, *source.Record
	if err := errors.Join(s.requireKnownFields(a.id, want.Opening, want.Settled), a.requireFieldsIn(source.Fields)); err != nil {
		return none, err
	}
	newest, _, err := s.postingsAfter(ctx, a.tx, a.id, beforeNewest)
	if err != nil {
		return none, err
	}
	isLater := map[barrier.BranchKey]bool{}
	for _, e := range source.Postings {
		isLater[e.key()] = true
	}
	for _, e := range included {
		delete(isLater, e.key())
	}
	for _, e := range slices.Backward(newest) {
		if !isLater[e.key()] {
			continue
		}
		if err := a.transition(e, absent, posted); err != nil {
			return none, fmt.Errorf("branch %s of %s: %w", e.Branch, e.Gid, err)
		}
	}
	switch err := s.table.normalize(&a.Opening, &a.Settled, &want.Opening, &want.Settled); {
	case err != nil:
		return none, err
	case a.Posted != want.Posted:
		return history.Difference{Cause: postingsDiffer{a.id, a.record, want}.Error(), Ahead: a.Postings > want.Postings}, nil
	case a.Opening != want.Opening || a.Settled != want.Settled:
		return history.Difference{Cause: fmt.Sprintf("account %q has the same postings but different states in the two regions; run `lockstep drift run`", a.id)}, nil
	}
	return none, nil
}
