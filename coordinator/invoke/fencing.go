package invoke

import (
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file handles the two answers that only Lockstep's participants give: stale (412) and moved (421).

// maxMovedPause caps the back-off for an account that keeps moving.
const maxMovedPause = 5 * time.Second

// requireFencing makes such an answer an ordinary failure, unless the registry or the answer shows that the participant means it.
func requireFencing(res *engine.CallResult, code func() string, identified func() bool) {
	if (res.Outcome == txn.Stale || res.Outcome == txn.Deferred) && !res.Call.Fenced && !identified() {
		res.Outcome, res.Text = txn.Unknown, code()+": "+res.Text
	}
}

// absence is a period in which a destination deferred the calls for a slot.
type absence struct{ since, until time.Time }

// backOff lengthens the pause of a deferred call to an eighth of the time for which its account has been away.
func (d *destination) backOff(res *engine.CallResult, now time.Time) {
	if res.Outcome != txn.Deferred {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.away == nil {
		d.away = map[int]absence{}
	}
	slot, _ := account(res.Call)
	away := d.away[slot]
	if now.After(away.until) {
		away.since = now
	}
	res.RetryAfter = max(res.RetryAfter, min(now.Sub(away.since)/8, maxMovedPause))
	away.until = now.Add(res.RetryAfter + time.Second)
	d.away[slot] = away
}
