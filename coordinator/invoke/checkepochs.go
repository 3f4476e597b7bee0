package invoke

import (
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// lastCheckEpoch is the highest fence that the conformance check leaves at a participant of one region.
const lastCheckEpoch = 3

// finish delivers a call's result, or repeats the call at the next epoch if a conformance check has raised the fence.
//
// Epochs 2 and 3 belong to no owner: one region uses 1, and several regions start at 101. A real owner's fence therefore
// still refuses the call. A stale call changed nothing, and its repeat cannot exceed the fence that refused it.
func (v *Invoker) finish(j job, res engine.CallResult) {
	if res.Rejected && mayCancelByName(j.call) {
		v.cancelByName(j, res)
		return
	}
	if res.Outcome != txn.Stale || !v.cfg.SingleRegion || j.call.Epoch >= lastCheckEpoch {
		j.done(res)
		return
	}
	again := *j.call
	again.Epoch++
	again.AccountEpoch = again.Epoch
	v.Start(&again, j.done)
}
