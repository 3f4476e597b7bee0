package place

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// abortUnbegun aborts the transactions that a failover has rebuilt from tries, and that this region never knew. Their clients
// have sent tries without a transaction. It must follow the hand-back of a slot from intact stores.
//
// Only this region could have committed them, and the hand-back has given the owner every record and decision that it had.
// Each of those has ended its doubt. After a second failover, another region may still have a decision.
func (p *Place) abortUnbegun(ctx context.Context, m engine.Move) error {
	if p.cfg.Rebuilt == nil || m.Owner.Losses != nil || !m.Owner.Forced() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, returnedTimeout)
	defer cancel()
	gids, err := p.cfg.Rebuilt(ctx, m)
	for _, gid := range gids {
		abort := txn.Resolve{Reason: "its branches were tried, but the region that failed had never begun it"}
		if _, failure := p.Forward(ctx, m.Owner.Region, engine.Request{Gid: gid, Event: abort, Want: engine.WantAccepted, Border: true}); failure != nil {
			err = errors.Join(err, fmt.Errorf("abort %q: %w", string(gid), failure))
		}
	}
	return err
}
