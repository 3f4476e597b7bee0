package engine

import (
	"context"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAStepThatOnlyTheLostRegionRanIsReportedAfterAnAbort(t *testing.T) {
	t.Parallel()
	here, theirs := storedSaga(t, "g", txn.Global, 202), storedSaga(t, "g", txn.Global, 101)
	here.State.Branches[1].Cancel, theirs.State.Branches[1].Cancel = "http://recall", "http://recall"
	c, _ := recoveringCore()
	reload(c, 5, here)
	calls := dueCalls(c, 5)
	handBack := func() error {
		asked := c.Ask(6, Request{Gid: "g", Event: Returned{Tx: *theirs}, Want: WantAccepted})
		keepAll(c)
		_, _, err := asked.Answer()
		return err
	}
	theirs.State.Branches[0].One.Status = txn.OpDone
	if err := handBack(); !errors.Is(err, ErrUnavailable) {
		t.Fatalf("a record that is ahead of the running retry got %v, want a request to repeat", err)
	}
	c.Replied(6, CallResult{Call: calls[0], Outcome: txn.Refused})
	keepAll(c)
	if refusal, ok := errors.AsType[*txn.Error](handBack()); !ok || refusal.Code != txn.CodeMismatch {
		t.Errorf("got %v, want a divergence", refusal)
	}
	theirs.State.Branches[0].One.Status = txn.OpPending
	if err := handBack(); err != nil {
		t.Errorf("a record without further steps got %v", err)
	}
}

func TestASagaThatWasBecomingGlobalIsNotAbortedByItsRegionalRecord(t *testing.T) {
	t.Parallel()
	for keptEpoch, wantCalls := range map[uint64]int{101: 1, 0: 0} {
		c, endRecovery := recoveringCore()
		here := storedSaga(t, "g", txn.Global, keptEpoch)
		here.State.InDoubt = true
		reload(c, 5, here)
		asked := c.Ask(5, Request{Gid: "g", Event: Returned{Tx: *storedSaga(t, "g", txn.Regional, 0)}, Want: WantAccepted})
		keepAll(c)
		if reply, _, err := asked.Answer(); err != nil || !reply.State.IsKeptStepwise() {
			t.Fatalf("kept in epoch %d, it is %s: %v", keptEpoch, reply.State.Phase, err)
		}
		if calls := endRecovery(6); len(calls) != wantCalls {
			t.Errorf("kept in epoch %d, it made %d calls, want %d", keptEpoch, len(calls), wantCalls)
		}
	}
}

type leftoverStore struct {
	Store
	records map[txn.Gid][]byte
}

func (s leftoverStore) Load(_ context.Context, _ int, each func(txn.Gid, []byte) error) (err error) {
	for gid, value := range s.records {
		err = errors.Join(err, each(gid, value))
	}
	return err
}

type journalWithDecision struct {
	Journal
	gid txn.Gid
}

func (j journalWithDecision) Get(_ context.Context, gid txn.Gid) (decided *record.Tx, _ error) {
	if gid == j.gid {
		decided = &record.Tx{State: txn.State{Gid: gid, Phase: txn.PhaseCommitted}}
	}
	return decided, nil
}

func TestASlotThatReturnsBeforeItsHandBackKeepsItsUndecidedSagas(t *testing.T) {
	t.Parallel()
	store := leftoverStore{records: map[txn.Gid][]byte{}}
	for _, gid := range []txn.Gid{"{a}waiting", "{a}ended"} {
		value, err := storedSaga(t, gid, txn.Global, 101).Encode()
		if err != nil {
			t.Fatal(err)
		}
		store.records[gid] = value
	}
	r := &Runner{store: store, journal: journalWithDecision{gid: "{a}ended"}}
	for isComplete, wantKept := range map[bool]int{false: 1, true: 0} {
		owner := slot.Owner{Epoch: 301, Lost: 202, Seal: &slot.Seal{Epoch: 202, Forced: true}, Risk: slot.Risk{Complete: isComplete}}
		in := &imported{cl: Claim{Slot: slot.Of("a")}, owner: owner, came: &Arrival{Lost: &slot.Seal{Epoch: 101}}}
		if err := r.importSlot(t.Context(), in); err != nil {
			t.Fatal(err)
		}
		if len(in.txs) != wantKept || len(in.last.Puts) != wantKept || len(in.last.Deletes) != 2-wantKept {
			t.Fatalf("complete is %v: %d records are kept, and the batch is %+v", isComplete, len(in.txs), in.last)
		}
		for _, tx := range in.txs {
			if tx.State.Gid != "{a}waiting" || !tx.State.InDoubt || tx.KeptEpoch != 0 {
				t.Errorf("kept %+v, want the waiting saga in doubt", tx)
			}
		}
	}
}
