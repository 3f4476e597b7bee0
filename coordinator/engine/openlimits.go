package engine

import (
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps many waiting sagas and workflows from filling the arbiter, the memory or the time after a failover.

// isReloadingMany counts a reloaded saga or workflow, and reports whether so many came before it that its calls must be spread out.
func (o *openRecords) isReloadingMany(at int64) bool {
	const promptReloads, burstPauseMillis = 1000, 10_000
	if at-o.reloadedAt > burstPauseMillis {
		o.reloads = 0
	}
	o.reloads++
	o.reloadedAt = at
	return o.reloads > promptReloads
}

// restarted returns a state whose calls are due again, at once unless many sagas and workflows restart together.
func (c *Core) restarted(at int64, s txn.State) txn.State {
	if s.Mode.IsStepwise() && c.open.isReloadingMany(at) {
		return txn.Staggered(s, at)
	}
	return txn.Reloaded(s)
}

// confirmationRoom returns how many more reloaded sagas and workflows may be sent to the arbiter now. Each write in flight keeps a
// goroutine and its encoded record until the arbiter answers.
func (c *Core) confirmationRoom() int {
	const writesInFlightMax = 2000
	room := writesInFlightMax - c.unsaved
	for _, hs := range c.slots {
		if hs != nil {
			room -= hs.deciding
		}
	}
	return room
}

// openBytesMin is the least that an open record counts, because each also takes memory in a coordinator.
const openBytesMin = 1 << 10

// countOpenBytes updates what the transaction counts against Limits.OpenBytesMax.
func (e *entry) countOpenBytes() {
	var size int32
	if e.tx.State.IsKeptStepwise() {
		size = int32(max(record.ApproximateSize(&e.tx.State), openBytesMin))
	}
	e.slot.openBytes += int64(size - e.openBytes)
	e.openBytes = size
}

// admitGlobal refuses a new global transaction for which the deployment is not ready, or has no room. Running ones are never refused.
func (c *Core) admitGlobal(mode txn.Mode) error {
	if mode == txn.ModeTCC || mode == txn.ModeMsg {
		return nil
	}
	if err := c.open.requireFormat(mode); err != nil {
		return err
	}
	if mode.IsStepwise() && c.isOpenLimitReached() {
		return &OverloadedError{Why: "the unfinished sagas and workflows fill half of --arbiter-budget-mib; repeat the request when some have finished, or raise that flag", RetryAfter: 5 * time.Second}
	}
	return nil
}

// isOpenLimitReached gives each holder its slots' share of the limit, so that all together stay within it without asking the arbiter.
func (c *Core) isOpenLimitReached() bool {
	var used, slots int64
	for _, hs := range c.slots {
		if hs != nil && hs.ready {
			used += hs.openBytes
			slots++
		}
	}
	return c.lim.OpenBytesMax > 0 && used >= c.lim.OpenBytesMax/slot.Count*slots
}

// manyOpen is the number of open transactions above which sagas and workflows save memory.
const manyOpen = 10_000

// attemptsMax shortens the timelines of sagas and workflows while many are open, because their retries would fill the memory.
func (c *Core) attemptsMax(e *entry) int {
	const fewAttempts = 4
	if c.live > manyOpen && e.tx.State.Mode.IsStepwise() {
		return fewAttempts
	}
	return record.AttemptsMax
}
