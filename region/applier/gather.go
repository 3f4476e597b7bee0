package applier

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// gatherRounds is how many rounds become one under steady traffic. A participant's batch costs about as much as ten of its calls.
const gatherRounds = 5

// gather delays the next round while traffic is steady. A failover loses nothing more, because a takeover posts from the journal.
// It ends when a slot moves, which may wait for its replicas.
func (a *Applier) gather(ctx context.Context) {
	until := time.Now().Add(clock.UntilTick(gatherRounds * a.cfg.Every))
	for ctx.Err() == nil && time.Now().Before(until) && a.traffic.IsSteady(time.Now()) && !anyMoves(a.cfg.Owners()) {
		delay.Wait(ctx, min(time.Until(until), clock.UntilTick(a.cfg.Every)))
	}
}

func anyMoves(owners *slot.Map) bool {
	return owners == nil || slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Status != slot.Active })
}
