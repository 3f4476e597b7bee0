package engine

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file decides which undecided transactions the arbiter stores, as open records.

// openVersion rises with each change that a survivor must know of: every Save of a saga or workflow, and every branch of another mode.
// A saga's retries are no Saves, so a waiting saga writes nothing to the arbiter.
func (e *entry) openVersion() int {
	if e.tx.State.Mode.IsStepwise() {
		return e.saves
	}
	return len(e.tx.State.Branches)
}

// mustKeepOpen reports whether an undecided transaction must go to the arbiter before its next save. Answers and calls wait for that save.
//
// A global saga or workflow goes there in every epoch, so its open record stays current while the mode is turned off.
// A survivor needs no record of an Execute whose tries it can find. But it must check a prepared message back, cancel the
// tries that no participant lists, and abort a transaction whose client might continue it with only some of its branches.
func (c *Core) mustKeepOpen(e *entry) bool {
	s := &e.tx.State
	switch {
	case s.Phase.Decided(), s.Opt.Durability != txn.Global, e.keptOpen == e.openVersion():
		return false
	case s.Mode.IsStepwise():
		return !s.InDoubt // The arbiter's record counts as current, and one in doubt may not be.
	case !c.isStrict(e.slot.n):
		return false
	}
	return s.Phase == txn.PhasePrepared || slices.ContainsFunc(s.Branches, func(b txn.Branch) bool {
		return b.Try != "" && (c.orphans == nil || !c.orphans.FindsOrphans(b.Try))
	})
}

// isUnconfirmed reports whether this holder has yet to store a reloaded saga or workflow in the arbiter. It must do so before its first call,
// and before it reports a stop. An earlier holder may have stored an abort or a retry there and died before it wrote to the store.
// The write returns such a decision, replaces such progress, and refuses any that an earlier holder still sends.
func (e *entry) isUnconfirmed() bool { return e.saves == 0 && e.tx.State.IsKeptStepwise() }

// isFixedAtBegin reports whether a transaction is an Execute. Every holder knows all its branches, and its stored abort cancels them all.
func isFixedAtBegin(s *txn.State) bool {
	return s.Mode == txn.ModeTCC && slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return b.Try != "" })
}

// admitImport checks a transaction from DTM that becomes global in a strict epoch.
func (c *Core) admitImport(n int, s *txn.State) error {
	if mayBeDecidedElsewhere := s.InDoubt || s.Labels[txn.RebuiltLabel] != "" || c.isRecovering(n); mayBeDecidedElsewhere {
		return &txn.Error{Code: txn.CodeInvalid, Gid: s.Gid, Text: "a failed region may have decided it, so nothing was imported; run lockstep region recover first"}
	}
	return cmp.Or(c.open.requireFormat(s.Mode), c.admitGlobal(s.Mode), requireRoom(&txn.State{}, s))
}

// SlotHolder identifies the holder of a slot among all its holders, past and future.
type SlotHolder struct {
	Epoch slot.Epoch
	Term  Term
}

// SlotHolders returns the slots whose transactions this process has loaded.
func (r *Runner) SlotHolders(ctx context.Context) (map[int]SlotHolder, error) {
	holders := map[int]SlotHolder{}
	err := r.Ask(ctx, func(c *Core, _ int64) {
		for _, n := range c.Ready() {
			holders[n] = c.slots[n].holder()
		}
	})
	if err != nil {
		return nil, err
	}
	return holders, nil
}

func (hs *heldSlot) holder() SlotHolder { return SlotHolder{slot.Epoch(hs.epoch), hs.term} }

// Unstored returns those of a slot's gids of which the given holder has no record. It is empty unless this process is still that holder.
func (r *Runner) Unstored(ctx context.Context, n int, holder SlotHolder, gids []string) ([]string, error) {
	var unstored []string
	err := r.Ask(ctx, func(c *Core, _ int64) {
		if !c.Holds(n) || c.slots[n].holder() != holder {
			return
		}
		for _, gid := range gids {
			if c.lacks(n, txn.Gid(gid)) {
				unstored = append(unstored, gid)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return unstored, nil
}

// lacks reports whether a slot is loaded and has no record of a gid, not even an unreadable one.
func (c *Core) lacks(n int, gid txn.Gid) bool {
	return c.Holds(n) && c.slots[n].txs[gid] == nil && !c.poison[gid]
}

// openRecords is what a Core knows about the open records of sagas and workflows.
type openRecords struct {
	// checkFormat is Formats.CheckOpen.
	checkFormat func() error
	// restoredEpoch is the arbiter's, as of the last ProtectOpen.
	restoredEpoch uint64
	// reloads counts the sagas and workflows that were loaded without a long pause, the last of them at reloadedAt.
	reloads    int
	reloadedAt int64
}

// requireFormat refuses a global transaction that a coordinator of an older release could not continue.
func (o *openRecords) requireFormat(mode txn.Mode) error {
	if o.checkFormat == nil {
		return nil
	}
	if err := o.checkFormat(); err != nil {
		return &txn.Error{Code: txn.CodeInvalid, Text: fmt.Sprintf("this %s transaction could not survive a region yet, so nothing was changed: %v", mode, err)}
	}
	return nil
}
