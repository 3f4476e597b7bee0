package engine_test

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
)

func TestARebuiltBranchEndsAtItsOriginalAddress(t *testing.T) {
	t.Parallel()
	const gid = txn.Gid("{tag}rebuilt")
	for _, op := range []txn.Op{txn.OpConfirm, txn.OpCancel} {
		d := newDesk()
		owner, _ := newRegion(t).join("a", d)
		send := func(event txn.Event) error {
			return (<-ask(owner, engine.Request{Gid: gid, Event: event, Want: engine.WantAccepted})).err
		}
		rebuilt, _, err := recovery.Doubt(gid, []recovery.Try{{Participant: "seats", Gid: gid, Branch: "1", State: recovery.Tried}}, 1, 1)
		if err := errors.Join(err, send(engine.Adopt{Tx: *rebuilt}), send(txn.Resolve{Commit: op == txn.OpConfirm, Reason: "test"})); err != nil {
			t.Fatal(err)
		}
		unsupported := d.next(t, gid, op)
		returned := engine.Returned{Tx: record.Tx{State: txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: txn.PhasePrepared,
			Branches: []txn.Branch{{ID: "1", Confirm: "http://seats/confirm", Cancel: "http://seats/cancel", Account: "ann", Payload: []byte("7")}}}}}
		unsupported.answer(txn.Unknown)
		needed := func() bool {
			got := <-ask(owner, engine.Request{Gid: gid, Want: engine.WantAccepted})
			return got.err != nil || engine.NeedsOriginal(&got.rep.State, &returned.Tx.State) != nil
		}
		if err := send(returned); err != nil || !needed() {
			t.Errorf("the failed region may drop its record while the %s is pending: %v", op, err)
		}
		next := d.next(t, gid, op)
		if c := next.Call; c.URL != "http://seats/"+op.String() || c.Account != "ann" || string(c.Payload) != "7" {
			t.Errorf("the %s goes to %s for account %q with %s", op, c.URL, c.Account, c.Payload)
		}
		next.answer(txn.Done)
		until(t, "the record is no longer needed", func() bool { return !needed() })
	}
}

func TestAProvenCommitEndsOnlyByADecidedRecord(t *testing.T) {
	t.Parallel()
	const gid = txn.Gid("{tag}proven")
	d := newDesk()
	owner, _ := newRegion(t).join("a", d)
	send := func(event txn.Event) *txn.State {
		t.Helper()
		got := <-ask(owner, engine.Request{Gid: gid, Event: event, Want: engine.WantAccepted})
		if got.err != nil {
			t.Fatalf("%T: %v", event, got.err)
		}
		return &got.rep.State
	}
	rebuilt, _, err := recovery.Doubt(gid, []recovery.Try{
		{Participant: "seats", Branch: "1", State: recovery.Confirmed}, {Participant: "seats", Branch: "stray", State: recovery.Tried, ByClient: true},
	}, 1, 1)
	if err != nil {
		t.Fatal(err)
	}
	send(engine.Adopt{Tx: *rebuilt})
	send(txn.Resolve{Commit: true, Reason: "a branch is confirmed"})
	original := record.Tx{State: txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: txn.PhasePrepared, Epoch: 1, BegunAt: 1,
		Branches: []txn.Branch{{ID: "1", Confirm: "http://seats/confirm", Cancel: "http://seats/cancel"}}}}
	if s := send(engine.Returned{Tx: original}); !s.IsProven() {
		t.Fatalf("another region's undecided repeat has left it %s", s.Phase)
	}
	original.State.Phase, original.State.DecidedAt = txn.PhaseCommitting, 2
	if err := original.Close(); err != nil {
		t.Fatal(err)
	}
	until(t, "the owner has stored the decision", func() bool { // The failed region offers its record again.
		return (<-ask(owner, engine.Request{Gid: gid, Event: engine.Returned{Tx: original}, Want: engine.WantAccepted})).err == nil
	})
	if s := send(nil); !s.Phase.Commit() || len(s.Branches) != 1 {
		t.Errorf("it is %s with %d branches", s.Phase, len(s.Branches))
	}
	d.next(t, gid, txn.OpConfirm).answer(txn.Done)
}
