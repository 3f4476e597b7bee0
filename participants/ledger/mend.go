package ledger

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/mutant"
)

// This file repairs a book that was changed behind its back: counters from entries, a branch's rows from what its payload
// says and the digest of its try proves, and an effect that is there twice by its reversal. What nothing proves is refused.
//
// Payments go on meanwhile. They leave what counters have beyond their rows as it is, so that this is added up before an account is
// locked, and counters are changed by it: an account that every payment moves on is locked for a moment, however many it has had.

// What a mend does.
const (
	// MendCounters is an account's counters, from its entries and holds: the default.
	MendCounters = ""
	// MendLegs is the rows of a branch's transfer, from its payload.
	MendLegs = "legs"
	// MendReverse is a second posting of a branch, taken back by a reversal.
	MendReverse = "reverse"
)

// MendOrder is what Mend takes: an AccountFault as Check gave it, or a branch and what to do about it.
type MendOrder struct {
	AccountFault
	Do     string `json:"do,omitempty"`
	Gid    string `json:"gid,omitempty"`
	Branch string `json:"branch,omitempty"`
	// ID of the second posting, for reverse.
	ID string `json:"id,omitempty"`
	// Want is what the payload's confirm does to customers' accounts, for legs.
	Want []branch.Held `json:"want,omitempty"`
	// Now is what Foresee has read of an account whose counters are to be set. Nobody else fills it in.
	Now *AccountFault `json:"now,omitempty"`
	// Agrees is what Foresee has found of accounts whose rows are to be changed: whether their counters are what the rows come to. Nor this.
	Agrees map[string]bool `json:"agrees,omitempty"`
}

// Foresee is branch.Foreseeing's: to add up an account takes as long as it has had payments, which are not to wait for it. They leave what its
// counters have beyond its rows as it is, and no other repair changes it before this one's end.
func (s Slots) Foresee(ctx context.Context, tx *sql.Tx, raw json.RawMessage) (json.RawMessage, error) {
	var order MendOrder
	err := json.Unmarshal(raw, &order)
	switch {
	case err != nil, isReplicaRepair(order.Do), mutant.On(mutant.RepairNotIdempotent):
		return raw, nil //nolint:nilerr // Mend says it
	case order.Do == MendCounters:
		order.Now, err = s.fault(ctx, tx, order.Account)
	case order.Do == MendLegs:
		order.Agrees, err = s.agreeing(ctx, tx, order)
	}
	if errors.Is(err, barrier.ErrRefused) {
		return raw, nil // the same
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(order)
}

// Mend is branch.Inspectable's. It may be repeated; barrier.ErrRefused says why something is not set right. What was and what
// is stands in the answer.
func (s Slots) Mend(ctx context.Context, tx *sql.Tx, raw json.RawMessage) (out json.RawMessage, err error) {
	var order MendOrder
	if err := json.Unmarshal(raw, &order); err != nil {
		return nil, fmt.Errorf("%w: the fault: %w", barrier.ErrInvalid, err)
	}
	err = s.alone(ctx, tx, func() error {
		if isReplicaRepair(order.Do) {
			out, err = s.repairReplica(ctx, tx, raw)
		} else {
			out, err = s.mend(ctx, tx, order)
		}
		return err
	})
	return out, err
}

func (s Slots) mend(ctx context.Context, tx *sql.Tx, order MendOrder) (json.RawMessage, error) {
	switch order.Do {
	case MendCounters:
		if mutant.On(mutant.RepairNotIdempotent) {
			return s.mendAgain(ctx, tx, order.AccountFault)
		}
		return s.mendCounters(ctx, tx, order.AccountFault, order.Now)
	case MendLegs:
		return s.mendLegs(ctx, tx, order)
	case MendReverse:
		return s.mendTwice(ctx, tx, order)
	}
	return nil, fmt.Errorf("%w: do: %q; legs, reverse and nothing are possible", barrier.ErrInvalid, order.Do)
}

// mendCounters sets an account's counters to what its entries and holds say, if the fault is still the one that was found. Only
// accounts of one row of counters are set, and only where the entries are what the transfers say and these what was entered;
// barrier.ErrRefused says why another is not. What was and what is stands in the answer. now is nil where nobody has looked yet.
func (s Slots) mendCounters(ctx context.Context, tx *sql.Tx, want AccountFault, now *AccountFault) (json.RawMessage, error) {
	a, err := s.definition(ctx, tx, want.Account)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, fmt.Errorf("%w: account %q has no row, so its counters cannot be set", barrier.ErrRefused, want.Account)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: account %q: %w", barrier.ErrInvalid, want.Account, err)
	}
	if a.Mode != Direct && a.Mode != Serial {
		return nil, fmt.Errorf("%w: account %q is %s: its counters are in several places; an operator must look", barrier.ErrRefused, a.ID, a.Mode)
	}
	if now == nil {
		if now, err = s.fault(ctx, tx, a.ID); err != nil {
			return nil, err
		}
	}
	differ := now.EntriesDiffer
	if differ == nil {
		differ = want.EntriesDiffer
	}
	switch {
	case differ != nil:
		return nil, fmt.Errorf("%w: account %q: its entries are not what the transfers %v say, so that they prove no counter: compare both with the callers' records, and restore the one that was altered",
			barrier.ErrRefused, a.ID, differ)
	case now.Have == now.Fold:
		return json.Marshal(map[string]any{"account": a.ID, "mended": false, "why": "it is right already"})
	case now.Have[1]-now.Fold[1] != want.Have[1]-want.Fold[1] || now.Have[3]-now.Fold[3] != want.Have[3]-want.Fold[3]:
		return nil, fmt.Errorf("%w: account %q differs otherwise than it was found: %v, not %v; run the reconciliation again", barrier.ErrRefused, a.ID, *now, want)
	case now.Have[0]-now.Fold[0] > max(0, want.Have[0]-want.Fold[0]) || now.Have[2]-now.Fold[2] > max(0, want.Have[2]-want.Fold[2]):
		return nil, fmt.Errorf("%w: account %q has more pending beyond its holds than was found, as where a hold was lost since: %v, not %v; run the reconciliation again", barrier.ErrRefused, a.ID, *now, want)
	}
	if err := errors.Join(s.stillAltered(ctx, tx, &want), s.stillUnposted(ctx, tx, want.Unposted)); err != nil {
		return nil, err
	}
	f := now
	before, after, err := s.changeCounters(ctx, tx, a, [4]int64{f.Fold[0] - f.Have[0], f.Fold[1] - f.Have[1], f.Fold[2] - f.Have[2], f.Fold[3] - f.Have[3]})
	if err != nil {
		return nil, err
	}
	for _, t := range want.Twice { // so that they explain no later fault of as much
		if t.Minor != f.Fold[0]-f.Have[0] && t.Minor != f.Fold[2]-f.Have[2] {
			continue
		}
		if _, err := tx.ExecContext(ctx, s.q("UPDATE {p}transfer SET of_id = ? WHERE id = ? AND leg = 0 AND kind = 'hold' AND state = 'voided' AND id <> "+s.ownID()), "mended", t.ID); err != nil {
			return nil, err
		}
	}
	return json.Marshal(map[string]any{"account": a.ID, "mended": true, "before": before, "after": after})
}

// stillUnposted refuses what goes by the book's sums while an effect is missing in them.
func (s Slots) stillUnposted(ctx context.Context, tx *sql.Tx, branches []barrier.BranchKey) error {
	for _, k := range branches {
		state, _, _, err := s.TransferState(ctx, tx, HoldID(k.Gid, k.Branch))
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return err
		}
		if state != "posted" {
			return fmt.Errorf("%w: branch %s of %s is confirmed and not posted: the book's sums prove nothing before it is", barrier.ErrRefused, k.Branch, k.Gid)
		}
	}
	return nil
}

// changeCounters adds to an account's counters, whose row it locks. Where that breaks its own law, because what it had too much was
// spent, it is refused: a person evens it out by a payment.
func (s Slots) changeCounters(ctx context.Context, tx *sql.Tx, a Account, by [4]int64) (was, to [4]int64, err error) {
	err = tx.QueryRowContext(ctx, s.q("SELECT debits_pending, debits_posted, credits_pending, credits_posted FROM {p}account WHERE id = ? AND shard = 0{exclusive}"), a.ID).
		Scan(&was[0], &was[1], &was[2], &was[3])
	for i := range to {
		to[i] = was[i] + by[i]
	}
	switch {
	case err != nil:
		return was, to, err
	case !a.Overdraft && to[0]+to[1] > to[3]:
		return was, to, fmt.Errorf("%w: account %q: by its entries and holds %d is debited or held of %d that was credited: it has spent what it did not have; even it out by a payment",
			barrier.ErrRefused, a.ID, to[0]+to[1], to[3])
	case a.MaxDebit > 0 && to[0]+to[1] > a.MaxDebit, a.MaxCredit > 0 && to[2]+to[3] > a.MaxCredit:
		return was, to, fmt.Errorf("%w: account %q: by its entries and holds it is past its caps, debits %d of %d, credits %d of %d (0: none)",
			barrier.ErrRefused, a.ID, to[0]+to[1], a.MaxDebit, to[2]+to[3], a.MaxCredit)
	}
	_, err = tx.ExecContext(ctx, s.q("UPDATE {p}account SET debits_pending = ?, debits_posted = ?, credits_pending = ?, credits_posted = ? WHERE id = ? AND shard = 0"),
		to[0], to[1], to[2], to[3], a.ID)
	return was, to, err
}

// mendTwice takes back a second posting of a branch.
func (s Slots) mendTwice(ctx context.Context, tx *sql.Tx, o MendOrder) (json.RawMessage, error) {
	own, state, err := s.transfer(ctx, tx, HoldID(o.Gid, o.Branch))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return nil, err
	}
	second, there, err := s.transfer(ctx, tx, o.ID)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return nil, err
	}
	if state != "posted" || there != "posted" || second.Gid != o.Gid || second.Branch != o.Branch || !slices.Equal(own.Legs, second.Legs) {
		return nil, fmt.Errorf("%w: %s (%s) is not what %s (%s) is once more", barrier.ErrRefused, o.ID, there, own.ID, state)
	}
	if err := s.Reverse(ctx, tx, "mend:"+o.ID, o.ID, o.Gid, o.Branch); err != nil {
		return nil, err
	}
	return json.Marshal(map[string]any{"transfer": o.ID, "mended": true, "reversal": "mend:" + o.ID})
}
