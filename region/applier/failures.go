package applier

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
)

// Failure is a committed effect that a participant in this region has not accepted.
type Failure struct {
	Call *engine.Call
	// Account is "" if the branch does not name it.
	Account, Cause string
	// Persistent means that the effect has failed too often to be waiting for an earlier one.
	Persistent bool
}

const persistentAfter = 6

// Failures returns the failed effects of the chains that this process applies, except for parked ones; see park.
func (a *Applier) Failures() (all []Failure) {
	for _, list := range a.failures.Range {
		all = append(all, list.([]Failure)...)
	}
	return all
}

func (a *Applier) noteFailures(w *work) {
	var list []Failure
	for _, p := range w.window {
		for _, e := range p.effects {
			if b := &e.tx.State.Branches[e.branch]; !e.done && e.call != nil {
				list = append(list, Failure{e.call, a.cfg.Table().Account(b.Confirm, b.Account, b.Payload), e.answer, e.tries >= persistentAfter})
			}
		}
	}
	a.failures.Store(w.at, list)
}

// Owed returns the calls that apply a finished transaction of slot n in this region. They are safe to repeat.
func (a *Applier) Owed(tx *record.Tx, n int) (calls []*engine.Call, err error) {
	effects, err := a.effects(tx, n, false)
	for _, e := range effects {
		if e.call == nil {
			return nil, fmt.Errorf("a participant of %q is not registered", string(tx.State.Gid))
		}
		calls = append(calls, e.call)
	}
	return calls, err
}

// Backlog returns the calls that a chain may still need, up to event end. It reads the journal, so it also covers chains
// that another process applies. The calls are safe to repeat.
//
// Deprecated: It reads one transaction at a time. Use Journal.EachFinished with Owed.
func (a *Applier) Backlog(ctx context.Context, origin, n int, end uint64) (calls []*engine.Call, err error) {
	for read := a.Have(origin, n); read < end; {
		events, err := a.cfg.Journal.EventsAfter(ctx, origin, n, read, int(min(windowEvents, end-read)))
		if err != nil {
			return nil, err
		}
		if len(events) == 0 {
			return nil, fmt.Errorf("slot %d has events up to %d, and its seal is %d", n, read, end)
		}
		for _, ev := range events {
			p, err := a.effectsOf(ctx, [2]int{origin, n}, &toldEvent{seq: ev.Head.Seq, gid: ev.Gid, finish: ev.Kind == record.KindFinish}, false)
			if err != nil {
				return nil, err
			}
			for _, e := range p.effects {
				if e.call == nil {
					return nil, fmt.Errorf("a participant of %q is not registered", string(ev.Gid))
				}
				calls = append(calls, e.call)
			}
			read = ev.Head.Seq
		}
	}
	return calls, nil
}
