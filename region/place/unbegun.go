package place

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file aborts the transactions that a failover has rebuilt from tries, and that the failed region never knew. Their clients
// have sent tries without a transaction.
//
// Only the failed region could have committed them. Its hand-back from intact stores gives the owner every record and decision that
// it had, and each of those ends its doubt. The arbiter keeps the proof of that, because the owner may rebuild a transaction later,
// from a list of tries that it read before. A removed recovery marker is no proof: region abandon removes it too.

// handedBackTable has a row for each slot, with the epoch of the last owner that has received a complete hand-back.
// An epoch is never used twice, so an old row has no effect on a later failover.
const handedBackTable = "handed-back"

// recordHandBack must follow the hand-back of a slot from intact stores. After a second failover it records nothing, because
// another region may still have a decision. A complete failover leaves no doubt to end.
func (p *Place) recordHandBack(ctx context.Context, m engine.Move) error {
	if m.Owner.Losses != nil || m.Owner.LostBy(p.index) == 0 || !m.Owner.MayLackCommits() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	row, err := p.cfg.Arbiter.Get(ctx, handedBackTable, strconv.Itoa(m.Slot))
	if err == nil {
		row.Value = strconv.AppendUint(nil, uint64(m.Owner.Epoch), 10)
		_, err = p.cfg.Arbiter.Put(ctx, handedBackTable, row)
	}
	if err != nil {
		return fmt.Errorf("record the hand-back: %w", err)
	}
	return nil
}

// AbortUnbegun aborts those of this process's rebuilt transactions that a complete hand-back has left in doubt, until ctx ends.
func (p *Place) AbortUnbegun(ctx context.Context, runner *engine.Runner) {
	for {
		if !delay.Wait(ctx, clock.UntilTick(time.Second)) {
			return
		}
		rebuilt, err := runner.RebuiltInDoubt(ctx)
		if len(rebuilt) > 0 {
			err = p.abortUnbegun(ctx, rebuilt, runner.Do)
		}
		p.roundEnded(ctx, err)
		if err != nil && ctx.Err() == nil {
			p.cfg.Log.Warn("could not abort the transactions that a failed region never began; retrying", "err", err)
		}
	}
}

// abortUnbegun takes the result of engine.Runner.RebuiltInDoubt.
func (p *Place) abortUnbegun(ctx context.Context, rebuilt map[txn.Gid]string, do func(context.Context, engine.Request) (engine.Reply, error)) error {
	ctx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	rows, err := p.cfg.Arbiter.List(ctx, handedBackTable, "")
	if err != nil {
		return err
	}
	for gid, epoch := range rebuilt {
		key := strconv.Itoa(slot.Of(string(gid)))
		if !slices.ContainsFunc(rows, func(row arbiter.Row) bool { return row.Key == key && string(row.Value) == epoch }) {
			continue
		}
		if failure := p.take(ctx, gid, txn.Resolve{Reason: "its branches were tried, but the region that failed had never begun it"}, do); failure != nil {
			err = errors.Join(err, fmt.Errorf("abort %q: %w", string(gid), failure))
		}
	}
	return err
}
