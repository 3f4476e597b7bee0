package storerecovery

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// This file restores the finished transactions of an intact database; see participantstore.Witness.IsIntact.
//
// This region posts every finished transaction to its own databases, and witnesses that before it advances its position.
// An intact database can therefore lack only those after the position, and the journal keeps them whole.

// replayUnapplied leaves a database without homes to the applier, because a promotion waits for its backlog anyway.
func (r *recovery) replayUnapplied(ctx context.Context) error {
	if !r.hasHomes() {
		return nil
	}
	applied, err := r.Journal.Applied(ctx)
	if err != nil {
		return fmt.Errorf("read the replicas' positions: %w", err)
	}
	var spans []journal.Span
	for c, end := range r.received() {
		if after := applied[[2]int{c.origin, c.slot}]; after < end {
			spans = append(spans, journal.Span{Origin: c.origin, Slot: c.slot, After: after, Last: end})
		}
	}
	var replays []*replay
	if err := r.Journal.EachFinished(ctx, spans, func(_ journal.Span, finished []*record.Tx) error {
		for _, tx := range finished {
			if postsEffects(&tx.State) {
				replays = append(replays, r.replaysOf(tx)...)
			}
		}
		return nil
	}); err != nil {
		return fmt.Errorf("read the transactions that are not applied: %w", err)
	}
	if left := r.play(ctx, replays); len(left) > 0 && !r.acceptLoss.Load() {
		return fmt.Errorf("%d branches of finished transactions are not restored, such as %s", len(left), left[0])
	} else if len(left) > 0 {
		return r.requireRestored(left)
	}
	return nil
}

func (r *recovery) hasHomes() bool {
	return slices.ContainsFunc(r.databases, func(d registry.Participant) bool { return !r.onlyReplicas(&d, r.owners) })
}
