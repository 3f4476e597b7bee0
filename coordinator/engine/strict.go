package engine

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps the promise of a strict epoch: the arbiter has everything that a survivor needs to end each transaction.
//
// The owners are read before a slot is held at their epoch, so a strict epoch is never taken for an ordinary one.

// orphanFinder is a Regions that knows the participants' capabilities.
type orphanFinder interface {
	// FindsOrphans reports whether a survivor can list and cancel a try at this address without its record.
	FindsOrphans(url string) bool
}

func (c *Core) isStrict(n int) bool {
	if c.owner == nil {
		return false
	}
	owner, _ := c.owner(n)
	return owner.Strict
}

// requireCurrentHomes refuses a request that rests on a read at a home that has been failed over: a client's commit whose holds
// were checked there, or an Execute after a provisional read.
//
// An account is promoted only after this holder has seen its new epoch and reported its transactions. A request before that
// report has therefore read the current home, and has its holds recreated. A later one is refused here, and reads again.
// A holder whose own region is deposed may pass it, but cannot decide.
func (c *Core) requireCurrentHomes(gid txn.Gid, ev txn.Event) error {
	if c.owner == nil {
		return nil
	}
	switch e := ev.(type) {
	case txn.Submit:
		return c.requireHomes(e.Spec.Labels[txn.HomesLabel], txn.Error{Code: txn.CodeUnchecked, Gid: gid, Text: "an account has moved while its hold was checked; repeat the commit"})
	case txn.Execute:
		homes := e.Spec.Labels[txn.HomesLabel]
		moved := txn.Error{Code: txn.CodeStaleEpoch, Gid: gid, Text: "an account may have moved since it was read, so this request has changed nothing; read the accounts again"}
		// A slot that was taken without the arbiter may know older owners than its previous holder has reported for.
		if hs := c.slots[slot.Of(string(gid))]; homes != "" && (hs.generation < 0 || !c.isStrict(hs.n)) {
			return new(moved)
		}
		return c.requireHomes(homes, moved)
	}
	return nil
}

func (c *Core) requireHomes(homes string, moved txn.Error) error {
	for pair := range strings.FieldsSeq(homes) {
		var n int
		var epoch slot.Epoch
		if _, err := fmt.Sscanf(pair, "%d:%d", &n, &epoch); err != nil || n < 0 || n >= slot.Count {
			return &txn.Error{Code: txn.CodeInvalid, Gid: moved.Gid, Text: "labels: " + txn.HomesLabel + " must have SLOT:EPOCH pairs, separated by spaces"}
		}
		if owner, _ := c.owner(n); owner.Epoch > epoch {
			return new(moved)
		}
	}
	return nil
}

// requireGlobal is makeGlobal for a strict epoch.
func (c *Core) requireGlobal(spec *txn.Spec) error {
	spec.Opt.Durability = txn.Global
	switch {
	case txn.FitsGlobal(spec) != nil:
		return &txn.Error{Code: txn.CodeInvalid, Text: fmt.Sprintf(
			"--survive region refuses a transaction whose branches exceed %d bytes; nothing was started; send a reference instead of the data", txn.GlobalBytesMax)}
	case c.global != nil:
		return fmt.Errorf("%w: no decision can be written: %w; repeat the request", ErrUnavailable, c.global)
	}
	return nil
}

// isProtected reports whether the loss of this region would lose nothing of a transaction, once the journal has replicated.
func (c *Core) isProtected(e *entry) bool {
	s := &e.tx.State
	isFromBefore := s.Phase.Decided() && !e.arbitrated && e.tx.Decision.Seq != 0 // A restore of the arbiter may have lost its decision.
	return e.journal || e.arbitrated && s.Mode.IsStepwise() || isCanary(s.Mode, s.Labels) || s.Opt.Durability == txn.Global && !s.InDoubt && !isFromBefore && !c.lacksOpenRecord(e)
}

func isCanary(mode txn.Mode, labels map[string]string) bool {
	return mode == txn.ModeXA && labels[CanaryLabel] != ""
}

// Protected returns the slots that this process holds at the epochs of owners, with their accounts. It also returns those of them
// that are strict, and have no transaction from before that.
func (r *Runner) Protected(ctx context.Context, owners *slot.Map) (adopted, protected []int, _ error) {
	epochs := r.AdoptionStatus().Adopted
	var held, clean []int
	err := r.Ask(ctx, func(c *Core, _ int64) {
		for n, hs := range c.slots {
			if hs == nil || !hs.ready || hs.epoch != uint64(owners[n].Epoch) || epochs[n] != owners[n].Epoch {
				continue
			}
			held = append(held, n)
			isClean := owners[n].Strict
			for _, e := range hs.txs {
				isClean = isClean && c.isProtected(e)
			}
			if isClean {
				clean = append(clean, n)
			}
		}
	})
	if err != nil {
		return nil, nil, err
	}
	return held, clean, nil
}
