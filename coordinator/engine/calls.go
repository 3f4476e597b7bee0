package engine

import (
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// run performs one effect whose condition is met.
func (c *Core) run(e *entry, eff txn.Effect, upTo uint64) {
	switch f := eff.(type) {
	case txn.Invoke:
		if call := c.call(e, f); call != nil {
			c.offerCall(e, call)
			c.out.Calls = append(c.out.Calls, call)
		}
	case txn.Answer:
		kept := e.waiting[:0]
		for _, p := range e.waiting {
			if p.id <= upTo && p.req.Want.satisfied(f.Milestone, &e.tx.State) {
				p.finish(answer{reply: e.reply()})
			} else {
				kept = append(kept, p)
			}
		}
		clear(e.waiting[len(kept):])
		e.waiting = kept
		if len(kept) == 0 {
			e.waiting = nil
		}
	case txn.Save, txn.Note, txn.Wake:
	}
}

// call makes the call of an Invoke; nil when the state has moved on and no longer owes it.
func (c *Core) call(e *entry, inv txn.Invoke) *Call {
	s := &e.tx.State
	call := &Call{
		Gid: s.Gid, Slot: e.slot.n, Term: e.slot.term, Epoch: e.slot.epoch, Mode: s.Mode, Branch: inv.Branch, Op: inv.Op,
		AccountSlot: e.slot.n, AccountEpoch: e.slot.epoch,
		OpWord: inv.Op.String(), Attempt: inv.Attempt, Protocol: s.Opt.Protocol, Headers: s.Opt.Headers, Timeout: s.RequestTimeout(),
		Global: s.Opt.Durability == txn.Global, Native: s.Digest != "", BegunAt: s.BegunAt, homeChanges: c.homes.count,
		isStep: s.IsKeptStepwise(), isWithdrawn: s.IsGlobalStepwise() && inv.Op == txn.OpAction && (s.Phase.Decided() || s.Stopped),
	}
	if inv.Op == txn.OpQuery || inv.Op == txn.OpCallback {
		call.URL = s.QueryURL
		if inv.Op == txn.OpCallback {
			call.OpWord, call.Payload = WorkflowCallback(s.Custom)
		}
		return call
	}
	for i := range s.Branches {
		b := &s.Branches[i]
		if b.ID != inv.Branch {
			continue
		}
		call.Payload, call.Account = b.Payload, b.Account
		call.Message, call.IgnoreBody = b.Message, b.IgnoreBody
		if inv.Op == s.ForwardOp() && !b.Message && s.Mode != txn.ModeMsg {
			call.URL, call.OnlyResolve = b.Try, b.Unsent
			if s.Mode == txn.ModeTCC && c.isRecovering(e.slot.n) {
				call.Repeat = &txn.State{Gid: s.Gid, Mode: s.Mode, Branches: slices.Clone(s.Branches)}
			}
		} else {
			call.URL = s.SecondURL(i)
			call.WasTried = b.Try != "" && b.One.Status == txn.OpDone
			call.mutate(s, i)
		}
		if s.Mode == txn.ModeTCC && !b.Message && inv.Op != txn.OpCancel {
			// A client may have repeated the try since an earlier confirm. The participant knows whose hold it has.
			mayBeConfirmed := inv.Op == txn.OpConfirm && (inv.Attempt > 1 || e.isInherited)
			call.Rerun = c.isRecovering(e.slot.n) || s.MayRepeat() || mayBeConfirmed
		}
		if b.UseResults {
			for _, j := range b.After {
				call.Results = append(call.Results, BranchResult{Branch: s.Branches[j].ID, Body: s.Branches[j].Result})
			}
		}
		call.WantResult = feeds(s, i)
		call.useOriginal(e.original, b)
		return call
	}
	return nil
}

// silenceWatcher is a Regions that knows when the arbiter last answered.
type silenceWatcher interface{ IsArbiterSilent() bool }

// startCall holds back withdrawn actions, and the steps of a region that may have been deposed. That is no part of the safety
// argument. It only makes a late action rarer, which matters for a step without a compensation.
func (r *Runner) startCall(call *Call) {
	const silencePause = 2 * time.Second
	watcher, isWatched := r.regions.(silenceWatcher)
	switch {
	case call.isWithdrawn:
		r.called(CallResult{Call: call, Outcome: txn.Deferred, Text: "the saga was aborted or stopped"})
	case call.isStep && isWatched && watcher.IsArbiterSilent():
		r.called(CallResult{Call: call, Outcome: txn.Deferred, RetryAfter: silencePause, Text: "the arbiter does not answer"})
	default:
		r.invoker.Start(call, r.called)
	}
}

// feeds says that a later branch uses what branch i answers.
func feeds(s *txn.State, i int) bool {
	for j := range s.Branches {
		if s.Branches[j].UseResults && slices.Contains(s.Branches[j].After, i) {
			return true
		}
	}
	return false
}

// Replied takes the result of a call. One that was started under another term is dropped: the slot was read again
// since, and the call will be made again.
func (c *Core) Replied(at int64, r CallResult) {
	hs := c.slots[r.Call.Slot]
	if hs == nil || !hs.ready || hs.still || hs.term != r.Call.Term {
		return
	}
	e := hs.txs[r.Call.Gid]
	if e == nil {
		return
	}
	e.unpack()
	if r.Outcome == txn.Stale && c.reloads[hs.n].allow(at, hs.epoch) {
		c.out.StaleSlots = append(c.out.StaleSlots, hs.n)
	}
	if r.Outcome != txn.Deferred {
		e.tx.Timeline.AddWithin(record.Attempt{
			Branch: r.Call.Branch, Op: r.Call.Op, Number: r.Call.Attempt, StartedAt: at - r.Took.Milliseconds(),
			Took: r.Took, Outcome: r.Outcome, Text: txn.Clip(r.Text),
		}, c.attemptsMax(e))
	}
	r.Outcome = mutated(r.Call.Op, r.Outcome)
	c.step(at, e, txn.Reply{
		At: at, Epoch: hs.epoch, Branch: r.Call.Branch, Op: r.Call.Op, Attempt: r.Call.Attempt, Outcome: r.Outcome,
		Text: r.Text, Result: r.Result, RetryAfterMillis: r.RetryAfter.Milliseconds(), Promoted: r.Call.Promoted, Rejected: r.Rejected, Report: r.Report, Unsent: r.Unsent,
	}, nil)
	c.notePause(at, e, &r)
	fails := 0
	if r.Outcome != txn.Done && r.Outcome != txn.Deferred {
		fails = e.tx.State.MaxFails()
	}
	c.out.Results = append(c.out.Results, CalledResult{Result: r, Fails: fails})
	c.packIfWaiting(at, e)
}
