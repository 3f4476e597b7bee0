package takeover

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// sweepEvery is how often a slot is checked again, for a write of an earlier holder that has arrived late.
const sweepEvery = time.Minute

// orphanSweep removes the open records that a holder wrote before it died, and that never reached the region's store.
// Their clients got no answer, and a failover weeks later would otherwise run them.
//
// An acknowledged transaction was in the store before this holder loaded it, so the holder has it until its decision deletes the
// open record. A restored store gets the open records before it serves. Records of this holder and of later ones stay, because
// RemoveOpen compares their terms.
type orphanSweep struct {
	runner  *engine.Runner
	arbiter *arbiter.Arbiter
	log     *slog.Logger
	swept   [slot.Count]sweptSlot
}

type sweptSlot struct {
	holder engine.SlotHolder
	at     time.Time
}

// round sweeps the slots that have a new holder, or were last swept sweepEvery ago.
func (o *orphanSweep) round(ctx context.Context, now time.Time) error {
	holders, err := o.runner.SlotHolders(ctx)
	if err != nil {
		return err
	}
	var due []int
	for n, holder := range holders {
		if last := o.swept[n]; last.holder != holder || now.Sub(last.at) >= sweepEvery {
			due = append(due, n)
		}
	}
	if len(due) == 0 {
		return nil
	}
	counts, err := o.arbiter.CountOpen(ctx, due)
	if err != nil {
		return err
	}
	const sweepsAtOnce = 16
	var sweeps errgroup.Group
	sweeps.SetLimit(sweepsAtOnce)
	for _, n := range due {
		sweeps.Go(func() error {
			if counts[n] > 0 {
				if err := o.sweep(ctx, n, holders[n]); err != nil {
					return err
				}
			}
			o.swept[n] = sweptSlot{holders[n], now}
			return nil
		})
	}
	return sweeps.Wait()
}

func (o *orphanSweep) sweep(ctx context.Context, n int, holder engine.SlotHolder) error {
	gids, err := o.arbiter.OpenGids(ctx, n)
	if err != nil {
		return err
	}
	unstored, err := o.runner.Unstored(ctx, n, holder, gids)
	if err != nil {
		return err
	}
	for _, gid := range unstored {
		isRemoved, err := o.arbiter.RemoveOpen(ctx, arbiter.Decision{Slot: n, Gid: gid, Epoch: holder.Epoch, Term: int64(holder.Term)})
		if err != nil {
			return err
		}
		if isRemoved {
			o.log.Warn("removed the arbiter's open record of a transaction that this region has not stored", "gid", gid, "slot", n)
		}
	}
	return nil
}
