package branch

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file answers the calls whose barrier rows may not describe their holds.

// mayFollowDroppedHold reports whether a result is one that barrier.ForgetDroppedTry may correct.
func (x *executor) mayFollowDroppedHold(j *job, res barrier.Result) bool {
	isRepeatedTry := j.call.Op == barrier.OpTry && res.Outcome == barrier.Repeated
	isFailedCancel := j.call.Op == barrier.OpCancel && res.Err != nil && !j.cut
	return (isRepeatedTry || isFailedCancel) && !j.wasForgotten && x.holder(&j.op) != nil
}

// answerUnlessDropped runs a call again if the hold of its try has left with its slot.
func (x *executor) answerUnlessDropped(j *job, unrun barrier.Call, res barrier.Result) {
	mustRepeat, err := x.barrier.ForgetDroppedTry(j.ctx, j.call, func(ctx context.Context) (bool, error) {
		held, err := x.holder(&j.op).Held(ctx, barrier.Reading(x.barrier.DB()), []barrier.BranchKey{{Gid: j.call.Gid, Branch: j.call.BranchID}})
		return len(held) > 0, err
	})
	switch {
	case err != nil:
		j.done(errors.Join(res.Err, err))
	case mustRepeat:
		j.wasForgotten = true
		*j.call = unrun
		x.start([]*job{j})
	default:
		x.answer(j, unrun, res)
	}
}

func (x *executor) answer(j *job, unrun barrier.Call, res barrier.Result) {
	if res.Outcome == barrier.Repeated || res.Outcome == barrier.Empty {
		if check := x.repeatCheck(j); check != nil {
			x.wg.Go(func() { j.done(check()) })
			return
		}
	}
	x.finish(j, unrun, unlessNeedlessCancel(j.call, res.Err))
}

// mayRepeatUntrackedDebit reports whether a job reserves funds that leave with their slot, and that no Holder tracks.
func (p *Participant) mayRepeatUntrackedDebit(j *job) bool {
	_, tracksHolds := p.movable.(Holder)
	isReserving := j.op.op == OpHold || j.op.op == barrier.OpTry && j.op.replicated
	return p.movable != nil && !tracksHolds && isReserving && p.mayDebit(branchOf(j.op.path), j.payload)
}

// isDroppedDebit reports whether a tried branch has lost its hold with its slot. A credit needs no funds, and may never have had a hold.
func (p *Participant) isDroppedDebit(ctx context.Context, name string, k barrier.BranchKey, b protocol.QueriedBranch) (bool, error) {
	holder := p.holder(new(p.branches["/"+name+"/"+barrier.OpTry]))
	if holder == nil || !p.mayDebit(name, b.Payload) {
		return false, nil
	}
	if held, err := holder.Held(ctx, barrier.Reading(p.barrier.DB()), []barrier.BranchKey{k}); err != nil || len(held) > 0 {
		return false, err
	}
	return p.barrier.LeftWithSlot(ctx, b.Slot, k)
}

func (p *Participant) mayDebit(name string, payload []byte) bool {
	return slices.ContainsFunc(p.legsOf(name, payload), func(leg Held) bool { return leg.Debit })
}

// holder returns nil unless the participant's Holder tracks the holds of an operation. Other reservations never leave with a slot.
func (p *Participant) holder(o *operation) Holder {
	_, hasKeeper := p.movable.(holdKeeper)
	switch isByName := o.path == ""; {
	case isByName && hasKeeper && !p.allReplicated():
		return nil
	case isByName:
	case hasKeeper && o.keeper == nil, !o.replicated && o.op != OpHold:
		return nil
	}
	holder, _ := p.movable.(Holder)
	return holder
}
