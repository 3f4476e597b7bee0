package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file is what a region does that was lost and is back (ADR 9): what it has of slots that were taken from it goes to
// their owners, its journal is cut back to the seals, and its store forgets them. Every step can be repeated.

// lostIt gives the seal under which the slot was taken from this region by force while what is here of it is not worked off: it
// is not closed in the store, or the arbiter was not told. It may have gone on to others since, also by force. nil otherwise.
func (r *Runner) lostIt(n int, o slot.Owner, closed uint64) *slot.Seal {
	if s := r.regions.Lost(n); s != nil && o.Status == slot.Active && s.Epoch < o.Epoch && (closed < uint64(s.Epoch) || o.LostBy(r.regions.Index()) == s.Epoch) {
		return s
	}
	return nil
}

// Recovering reports whether this region still has to hand back what it had of a failed-over slot.
func (r *Runner) Recovering(n int) bool {
	owner, known := r.owner(n)
	view := r.view.Load()
	return !known || view == nil || r.regions != nil && !r.ours(n) && r.lostIt(n, owner, view.Closed[n]) != nil
}

// Returning counts the failed-over slots that this region has not finished handing back.
// empty means that its store has no record of some of them, or that their records are given up, so their recovery waits for an operator.
func (r *Runner) Returning() (slots int, empty bool) {
	view := r.view.Load()
	for n := range slot.Count {
		if !r.inShard(n) || r.ours(n) || !r.Recovering(n) {
			continue
		}
		owner, _ := r.owner(n)
		if !r.givenUpIsReturned(n, owner, view) {
			slots++
		}
		empty = empty || r.isGivenUp(n, owner) || view != nil && view.Terms[n] == 0 && r.regions != nil && owner.LostBy(r.regions.Index()) != 0
	}
	return slots, empty
}

// emptied says, now and then, that slots that were taken from this region have never been in its store.
func (r *Runner) emptied() {
	now := time.Now().Unix()
	if last := r.saidEmpty.Load(); now-last > 60 && r.saidEmpty.CompareAndSwap(last, now) {
		r.cfg.Log.Error("slots were taken from this region, and its etcd has no record of them. Start it on its own disks, or run lockstep region abandon if they are lost")
	}
}

// handBackPause is how long a slot that is not worked off rests until it is looked at again.
const handBackPause = time.Second

// handBack works off what this region has of a slot that was taken from it. What diverges keeps the slot from being closed:
// it is looked at again until an operator has settled it.
func (r *Runner) handBack(ctx context.Context, m Move, seal *slot.Seal) {
	r.reportHandBack(ctx, m, seal, r.handBackOnce(ctx, m, seal))
}

const (
	// handBacksAtOnce fills one request to a participant. Regions.Cut limits its own work in the journal.
	handBacksAtOnce = 256
	// settlementsAtOnce bounds the last step of a hand-back, which mostly waits for the arbiter.
	settlementsAtOnce = 128
)

// ErrOwnerChanged means that a hand-back has stopped. The next comparison with the ownership starts another if one is needed.
var ErrOwnerChanged = errors.New("the slot's ownership has changed")

// inTurn runs a step of a hand-back once turns has room. The step must not wait for a transaction.
func (r *Runner) inTurn(ctx context.Context, turns chan struct{}, m Move, step func() error) error {
	if turns == nil {
		return step()
	}
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if owner, _ := r.owner(m.Slot); !owner.Equal(m.Owner) {
		return ErrOwnerChanged
	}
	return step()
}

// reportHandBack logs the result of an attempt, and pauses after a failure.
func (r *Runner) reportHandBack(ctx context.Context, m Move, seal *slot.Seal, err error) {
	switch {
	case err == nil:
		r.cfg.Log.Info("recovery of a failed-over slot is complete", "slot", m.Slot, "epoch", seal.Epoch, "owner", m.Owner.Region)
	case ctx.Err() == nil && !errors.Is(err, ErrOwnerChanged):
		if !errors.Is(err, ErrDiverged) {
			r.cfg.Log.Warn("recovery of a failed-over slot is incomplete; retrying", "slot", m.Slot, "err", err)
		}
		delay.Wait(ctx, handBackPause)
	}
}

func (r *Runner) handBackOnce(ctx context.Context, m Move, seal *slot.Seal) error {
	n, lost := m.Slot, uint64(seal.Epoch)
	claims, err := r.store.Claim(ctx, r.cfg.Self.ID, []int{n}, func(int) uint64 { return lost })
	if err != nil {
		return err
	}
	if len(claims) != 1 {
		return fmt.Errorf("slot %d could not be claimed at epoch %d", n, lost)
	}
	if r.losing.returned[n].Load() != lost { // Otherwise handBackGivenUp has done that.
		if err := r.returnRecords(ctx, m, seal); err != nil {
			return err
		}
	}
	if !claims[0].Closed {
		cctx, cancel := context.WithTimeout(ctx, r.cfg.CommitTimeout)
		defer cancel()
		if err := r.store.Commit(cctx, &Batch{Guards: []Guard{{Slot: n, Term: claims[0].Term, Close: true}}}); err != nil {
			return err
		}
	}
	if m.Owner.LostBy(seal.Epoch.Region()) != seal.Epoch {
		return nil // an operator has given it up
	}
	if r.losing.givenUp[n].Load() != lost {
		if err := r.inTurn(ctx, r.losing.settlements, m, func() error { return r.regions.Settled(ctx, m) }); !errors.Is(err, ErrGivenUp) {
			return err
		}
		r.losing.givenUp[n].Store(lost) // The recovery told an earlier process.
	}
	r.losing.returned[n].Store(lost)
	return nil
}

// returnRecords cuts the journal, and gives the owner every record of the store and every decision past the seal.
func (r *Runner) returnRecords(ctx context.Context, m Move, seal *slot.Seal) error {
	left, rows, events, err := r.leftOf(ctx, m.Slot, func(tx *record.Tx) bool { return r.isResumedByOwner(m.Owner, tx) })
	if err != nil {
		return err
	}
	var cut []record.Event
	err = r.inTurn(ctx, r.losing.turns, m, func() (err error) {
		cut, err = r.regions.Cut(ctx, m, seal, rows, events)
		return err
	})
	if err != nil {
		return err
	}
	for i := range cut {
		e := &cut[i]
		if e.Kind != record.KindDecision || left[e.Gid] != nil {
			continue
		}
		if left[e.Gid], err = record.FromParts(e.Body, nil, e.Head, record.Head{}, e.Epoch, 0); err != nil {
			return fmt.Errorf("the decision of %q past the seal: %w", string(e.Gid), err)
		}
	}
	var diverged error
	for _, gid := range slices.Sorted(maps.Keys(left)) { // in one order: the same run gives the same
		if err := r.regions.Returned(ctx, m, left[gid]); errors.Is(err, ErrDiverged) {
			diverged = err
		} else if err != nil {
			return err
		}
	}
	return diverged
}

// isResumedByOwner reports whether a record is an undecided saga or workflow that the owner has taken from the arbiter.
// The arbiter has stored all of its progress before this region did, so the owner needs nothing from it, and may run it for weeks.
func (r *Runner) isResumedByOwner(o slot.Owner, tx *record.Tx) bool {
	// The owner no longer shows the risk of a loss that was given up.
	isCompleteLoss := o.Strict && !o.MayLackCommits() && o.LostBy(r.regions.Index()) != 0
	return isCompleteLoss && tx.State.IsKeptStepwise() && !tx.State.InDoubt
}

// leftOf reads what the store has of a slot, with the rows and events of it that belong in the journal. It leaves out what skip selects.
func (r *Runner) leftOf(ctx context.Context, n int, skip func(*record.Tx) bool) (left map[txn.Gid]*record.Tx, rows []Row, events []record.Event, err error) {
	if loads := r.losing.loads; loads != nil {
		select {
		case loads <- struct{}{}:
			defer func() { <-loads }()
		case <-ctx.Done():
			return nil, nil, nil, fmt.Errorf("wait to read slot %d: %w", n, ctx.Err())
		}
	}
	left = map[txn.Gid]*record.Tx{}
	if err := r.store.Load(ctx, n, func(gid txn.Gid, value []byte) error {
		tx, err := record.Decode(value)
		if err != nil {
			return fmt.Errorf("record of %q: %w", string(gid), err)
		}
		if skip(tx) {
			return nil
		}
		left[gid] = tx
		if tx.Decision.Seq != 0 {
			rows = append(rows, rowOf(&entry{tx: *tx, slot: &heldSlot{n: n}}))
		}
		return nil
	}); err != nil {
		return nil, nil, nil, err
	}
	events, err = r.store.Events(ctx, n)
	return left, rows, events, err
}
