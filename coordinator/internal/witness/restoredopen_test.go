package witness

import (
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func gidsOfSlotZero(count int) (gids []txn.Gid) {
	for n := 0; len(gids) < count; n++ {
		if gid := fmt.Sprint("g", n); slot.Of(gid) == 0 {
			gids = append(gids, txn.Gid(gid))
		}
	}
	return gids
}

func encodedSaga(t *testing.T, gid txn.Gid, first txn.OpStatus) []byte {
	t.Helper()
	state, _, err := txn.Step(txn.State{Gid: gid}, txn.Submit{At: 1, Epoch: 101, Spec: txn.Spec{Mode: txn.ModeSaga, Opt: txn.Options{Durability: txn.Global},
		Branches: []txn.Branch{{ID: "01", Try: "http://pay", Cancel: "http://refund"}, {ID: "02", Try: "http://ship", After: []int{0}}}}})
	must(t, err)
	state.Branches[0].One.Status = first
	encoded, err := (&record.Tx{State: state}).EncodeOpen(101)
	must(t, err)
	return encoded
}

func TestARestoredEtcdTakesTheArbitersSagasInDoubtAndCanDecideThem(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	original, gids := w.newEtcd(), gidsOfSlotZero(3)
	w.serve(original)
	owners, err := w.arbiter.Owners(ctx)
	must(t, err)
	generation, err := w.arbiter.Generation(ctx, 0)
	must(t, err)
	backup := w.snapshot(original)
	begunLater, advancedLater, aheadOfArbiter := gids[0], gids[1], gids[2]
	for gid, first := range map[txn.Gid]txn.OpStatus{advancedLater: txn.OpPending, aheadOfArbiter: txn.OpDone} {
		_, err := backup.Put(ctx, etcdstore.RecordKey(gid), string(encodedSaga(t, gid, first)))
		must(t, err)
	}
	const oldTerm, newTerm = 5_000_000, 7
	for gid, first := range map[txn.Gid]txn.OpStatus{begunLater: txn.OpDone, advancedLater: txn.OpDone, aheadOfArbiter: txn.OpPending} {
		_, err := w.arbiter.KeepOpen(ctx, arbiter.Decision{Gid: string(gid), Epoch: owners[0].Epoch, Generation: generation, Body: encodedSaga(t, gid, first)}, oldTerm, 1)
		must(t, err)
	}

	must(t, NoteRestored(ctx, backup))
	w.serve(backup)

	inArbiter, err := w.arbiter.OpenRecordsOf(ctx, 0)
	must(t, err)
	for _, gid := range gids {
		value, err := etcdstore.New(backup, nil).Get(ctx, gid)
		if must(t, err); value == nil {
			t.Fatalf("the etcd lacks %s", gid)
		}
		stored, err := record.Decode(value)
		must(t, err)
		if first := stored.State.Branches[0].One.Status; first != txn.OpDone || gid != aheadOfArbiter && !stored.State.InDoubt {
			t.Errorf("%s: its first step is %s, and in doubt is %v", gid, first, stored.State.InDoubt)
		}
		if record.IsKept(inArbiter[string(gid)]) {
			t.Errorf("%s would resume by itself after a failover", gid)
		}
		_, err = w.arbiter.Decide(ctx, arbiter.Decision{Gid: string(gid), Epoch: owners[0].Epoch, Generation: generation, Body: []byte("abort"), Term: newTerm})
		must(t, err)
	}
}
