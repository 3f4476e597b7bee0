package place

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has what a coordinator asks in a strict epoch, in which nobody fences a deposed region.

const confirmTimeout = 3 * time.Second

// ErrMoved means that the arbiter has a newer epoch for a slot than the one that a request has used.
var ErrMoved = errors.New("has moved during the request")

// ConfirmOwners fails unless some slots are still at the epochs of owners. Call it after the read that an answer rests on:
// it then proves that no failover has preceded that read. Concurrent calls share a request. Ordinary epochs need none.
func (p *Place) ConfirmOwners(ctx context.Context, owners *slot.Map, slots ...int) error {
	if !slices.ContainsFunc(slots, func(n int) bool { return p.cfg.Survive || owners[n].Strict }) {
		return nil
	}
	keys := make([]string, len(slots))
	for i, n := range slots {
		keys[i] = strconv.Itoa(n)
	}
	epochs, _, err := p.epochs.Read(ctx, keys)
	if err != nil {
		return fmt.Errorf("this region may have been failed over, and the arbiter does not answer: %w", err)
	}
	for i, n := range slots {
		if epochs[keys[i]] != owners[n].Epoch {
			return fmt.Errorf("slot %d %w", n, ErrMoved)
		}
	}
	return nil
}

// ConfirmAbsent is ConfirmOwners for the answer that a gid is unknown. A holder may have died after it wrote a new transaction to the
// arbiter, and before it stored it. A failover would run that transaction, so its client must not be told that there is none.
//
// It therefore fails while the gid has an open record, which the holder soon removes. A decision is never removed unfinished,
// so it returns a submitted message, which the caller must have the holder adopt.
func (p *Place) ConfirmAbsent(ctx context.Context, owners *slot.Map, gid txn.Gid) (message *record.Tx, _ error) {
	n := slot.Of(string(gid))
	if !p.cfg.Survive && !owners[n].Strict {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	decision, isOpen, err := p.cfg.Arbiter.Lookup(ctx, string(gid), owners[n].Epoch)
	switch {
	case errors.Is(err, arbiter.ErrEpoch):
		return nil, fmt.Errorf("slot %d %w", n, ErrMoved)
	case err != nil:
		return nil, fmt.Errorf("this region may have been failed over, and the arbiter does not answer: %w", err)
	case isOpen:
		return nil, errors.New("a request that begins this transaction is still being processed; repeat the request")
	case decision == nil:
		return nil, nil
	}
	return p.submittedMessage(ctx, gid, decision)
}

// submittedMessage returns a decision if it commits a message. No other transaction has an effect without being stored first.
func (p *Place) submittedMessage(ctx context.Context, gid txn.Gid, decision []byte) (*record.Tx, error) {
	tx, err := record.FromParts(decision, nil, record.Head{}, record.Head{}, 0, 0)
	if err != nil {
		return nil, fmt.Errorf("the arbiter's decision of %q: %w", string(gid), err)
	}
	if tx.State.Mode != txn.ModeMsg || !tx.State.Phase.Commit() {
		return nil, nil
	}
	dep, err := p.cfg.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	if tx.State.Epoch < uint64(dep.RestoredEpoch) { // A restore can bring back the decision of a message whose outcome has expired.
		return nil, nil
	}
	return tx, nil
}

// awaitOwners precedes the first decision of a slot's new holder. The previous one may have reported the slot's holds to a
// failover, so this one must not send tries to the deposed homes.
func (p *Place) awaitOwners(ctx context.Context) error {
	if known := p.Owners(); known == nil || !survival.AnyStrict(known) {
		return nil
	}
	current, err := p.cfg.Arbiter.Owners(ctx)
	for err == nil {
		changed := p.Changed()
		if survival.EpochSum(p.Owners()) >= survival.EpochSum(current) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return fmt.Errorf("wait for the slots' current owners: %w", err)
}

func (p *Place) readEpochs(ctx context.Context, keys []string) (_ map[string]slot.Epoch, err error) {
	slots := make([]int, len(keys))
	for i, key := range keys {
		if slots[i], err = strconv.Atoi(key); err != nil {
			return nil, err
		}
	}
	epochs, err := p.cfg.Arbiter.Epochs(ctx, slots)
	found := map[string]slot.Epoch{}
	for i, epoch := range epochs {
		found[keys[i]] = epoch
	}
	return found, err
}

// FindsOrphans reports whether FindDoubts would list and cancel a try at an address, or its hold would be lost with its region.
func (p *Place) FindsOrphans(url string) bool {
	table := p.registry.Table()
	if table == nil {
		return false
	}
	part, _ := table.Split(url)
	return part != nil && part.Movable() && part.Can.Tries && part.Can.Settle
}
