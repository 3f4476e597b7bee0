package engine

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// sharedPayment is the transaction "g" under steady traffic.
type sharedPayment struct {
	*Core
	spec txn.Spec
	want Want
	try  txn.Outcome
	// stored is the record with the decision.
	stored []byte
}

func newSharedPayment() *sharedPayment {
	c := strictCore()
	c.sharing.holdsCalls = true
	c.share(true)
	branch := txn.Branch{ID: "01", Try: "lockstep://w/try", Confirm: "lockstep://w/confirm", Cancel: "lockstep://w/cancel"}
	spec := txn.Spec{Mode: txn.ModeTCC, Digest: "d", Branches: []txn.Branch{branch}, Opt: txn.Options{Durability: txn.Global}}
	return &sharedPayment{Core: c, spec: spec, want: WantDecided, try: txn.Done}
}

func (p *sharedPayment) execute(gid txn.Gid) *Asked {
	asked := p.Ask(1, Request{Gid: gid, Event: txn.Execute{Spec: p.spec}, Want: p.want})
	for _, lookup := range p.out.Lookups {
		p.Found(1, lookup, nil)
	}
	p.out.Lookups = nil
	return asked
}

// decide returns the first call after the decision.
func (p *sharedPayment) decide(t *testing.T) *Call {
	t.Helper()
	asked := p.execute("g")
	p.Replied(1, CallResult{Call: writeAll(p.Core).Calls[0], Outcome: p.try})
	decision := writeAll(p.Core).Decisions[0]
	p.Arbitrated(1, decision, decision.Body)
	w := p.NextBatch()
	// A restored arbiter could lack a commit that only it had, and the next holder could then abort it.
	if _, answered, err := asked.Answer(); answered || w == nil || len(p.Drain().Calls) > 0 {
		t.Fatalf("before the region has the decision: answered %v (%v), write %v", answered, err, w)
	}
	p.stored = w.Batch.Puts[0].Value
	p.Written(1, w, Durable, nil)
	out := p.Drain()
	if p.want == WantDecided && out.Rows[0].MayWait != out.Calls[0].MayWait {
		t.Errorf("the row and the call differ in MayWait: %+v", out)
	}
	return out.Calls[0]
}

func (p *sharedPayment) writtenAt(at int64) int {
	p.Flush(at)
	w := p.NextBatch()
	if w == nil {
		return 0
	}
	p.Written(at, w, Durable, nil)
	return len(w.items)
}

func TestOnlyAConfirmThatNothingNeedsMayWait(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*sharedPayment){
		"":                func(*sharedPayment) {},
		"a cancel":        func(p *sharedPayment) { p.try = txn.Refused },
		"an awaited end":  func(p *sharedPayment) { p.want = WantSettled },
		"light traffic":   func(p *sharedPayment) { p.share(false) },
		"the label":       func(p *sharedPayment) { p.spec.Labels = map[string]string{PromptLabel: ""} },
		"no strict epoch": func(p *sharedPayment) { p.owner = nil },
		"a message": func(p *sharedPayment) {
			p.spec.Branches = append(p.spec.Branches, txn.Branch{ID: "m", Confirm: "http://mail", Message: true})
		},
	} {
		p := newSharedPayment()
		change(p)
		if call := p.decide(t); call.MayWait != (name == "") {
			t.Errorf("%q: MayWait is %v", name, call.MayWait)
		}
	}
}

func TestWaitingWorkLeavesWhenItIsNeeded(t *testing.T) {
	t.Parallel()
	for name, need := range map[string]func(*sharedPayment){
		"a query":    func(p *sharedPayment) { p.Ask(1, Request{Gid: "g", Want: WantAccepted}) },
		"a repeat":   func(p *sharedPayment) { p.execute("g") },
		"a move":     func(p *sharedPayment) { p.share(false) },
		"a shutdown": func(p *sharedPayment) { p.FlushAll(1) },
	} {
		p := newSharedPayment()
		p.decide(t)
		if need(p); !p.Drain().FlushCalls {
			t.Errorf("%s leaves the confirm waiting", name)
		}
		p = newSharedPayment()
		p.Replied(1, CallResult{Call: p.decide(t), Outcome: txn.Done})
		if need(p); p.writtenAt(1) != 1 {
			t.Errorf("%s leaves the finish waiting", name)
		}
	}
}

func TestAFinishSharesTheNextWriteOrLeavesInTime(t *testing.T) {
	t.Parallel()
	finished := func() *sharedPayment {
		p := newSharedPayment()
		p.Replied(1, CallResult{Call: p.decide(t), Outcome: txn.Done})
		if p.writtenAt(250) != 0 {
			t.Fatal("the finish did not wait")
		}
		return p
	}
	if p := finished(); p.NextWake() != 251 || p.writtenAt(251) != 1 {
		t.Error("the finish has missed its deadline")
	}
	if p, n := finished(), slot.Of("g"); p.Still(n) || p.writtenAt(2) != 1 || !p.Still(n) {
		t.Error("the slot was not drained with its finish")
	}
	p := finished()
	if p.execute("{g}next"); p.writtenAt(2) != 2 {
		t.Error("the finish did not share the next begin's write")
	}
}

func TestALostFinishOnlyRepeatsTheConfirm(t *testing.T) {
	t.Parallel()
	p := newSharedPayment()
	p.Replied(1, CallResult{Call: p.decide(t), Outcome: txn.Done})
	tx, err := record.Decode(p.stored)
	if err != nil {
		t.Fatal(err)
	}
	p.Hold(2, Claim{Slot: slot.Of("g"), Term: 2, Epoch: 201, Head: tx.Decision}, []*record.Tx{tx})
	p.Expire(300)
	if p.writtenAt(300) != 0 || p.Unsaved() != 0 {
		t.Error("the previous term's finish was queued")
	}
	if calls := p.Drain().Calls; len(calls) != 1 || calls[0].Op != txn.OpConfirm || !calls[0].Rerun || calls[0].MayWait {
		t.Errorf("the new holder calls %+v", calls)
	}
}

func TestAnExecuteAfterAProvisionalReadNeedsCurrentHomes(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		homes      string
		generation int64
		want       txn.Code
	}{{"7:201 8:201", 0, 0}, {"7:201 8:101", 0, txn.CodeStaleEpoch}, {"7:201", -1, txn.CodeStaleEpoch}, {"seven", 0, txn.CodeInvalid}} {
		p := newSharedPayment()
		p.want, p.spec.Labels = WantAccepted, map[string]string{txn.HomesLabel: test.homes}
		p.slots[slot.Of("g")].generation = test.generation
		asked := p.execute("g")
		tries := writeAll(p.Core).Calls
		reply, _, err := asked.Answer()
		var got txn.Code
		if refusal, ok := errors.AsType[*txn.Error](err); ok {
			got = refusal.Code
		}
		if got != test.want || (len(tries) == 1) != (got == 0) || reply.State.Labels[txn.HomesLabel] != "" {
			t.Errorf("%+v: %v, %d tries, labels %v", test, err, len(tries), reply.State.Labels)
		}
	}
}
