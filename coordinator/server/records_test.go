package server

import (
	"context"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// early is a store that gives what it had before to the first who asks.
type early struct {
	engine.Store
	was []byte
}

// Get is engine.Store's.
func (e *early) Get(ctx context.Context, gid txn.Gid) ([]byte, error) {
	if was := e.was; was != nil {
		e.was = nil
		return was, nil
	}
	return e.Store.Get(ctx, gid)
}

// TestARecordThatContradictsTheJournalIsNotUnderWay (D15): its decision was changed in the store, in both of its parts, so that it can be read.
// What is decided while it is looked at is under way.
func TestARecordThatContradictsTheJournalIsNotUnderWay(t *testing.T) {
	t.Parallel()
	const gid = txn.Gid("one")
	in := func(phase txn.Phase) (*record.Tx, []byte) {
		tx := &record.Tx{State: txn.State{Gid: gid, Mode: txn.ModeTCC, Phase: phase, BegunAt: 1, UpdatedAt: 2, Branches: []txn.Branch{{ID: "01", Confirm: "http://p/confirm", Cancel: "http://p/cancel"}}}}
		if phase.Decided() {
			tx.State.DecidedAt, tx.Decision.Seq, tx.DecisionEpoch = 2, 7, 1
		}
		raw, err := tx.Encode()
		if err != nil {
			t.Fatal(err)
		}
		return tx, raw
	}
	committing, right := in(txn.PhaseCommitting)
	_, flipped := in(txn.PhaseAborting)
	_, open := in(txn.PhasePrepared)
	journal, n := memstore.NewJournal(), slot.Of(string(gid))
	if err := journal.Append(t.Context(), []engine.Row{{Gid: gid, Slot: n, Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, BegunAt: 1, DecidedAt: 2, Closed: committing.Closed, Decision: committing.Decision, DecisionEpoch: 1}}); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		name        string
		first, then []byte
		corrupt     bool
	}{
		{"as it was decided", nil, right, false},
		{"decided meanwhile", open, right, false},
		{"flipped", nil, flipped, true},
		{"undecided again", nil, open, true},
	} {
		store := memstore.New()
		claims, err := store.Claim(t.Context(), "a", []int{n}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := store.Commit(t.Context(), &engine.Batch{Guards: []engine.Guard{{Slot: n, Term: claims[0].Term}}, Puts: []engine.Put{{Slot: n, Gid: gid, Value: x.then}}}); err != nil {
			t.Fatal(err)
		}
		r := records{&early{store, x.first}, journal}
		if live, err := r.live(t.Context(), string(gid)); !live || errors.Is(err, record.ErrCorrupt) != x.corrupt || err != nil && !x.corrupt {
			t.Errorf("%s: %v, %v", x.name, live, err)
		}
		all := 0
		if err := r.liveIn(t.Context(), n, func(string) { all++ }); err != nil || (all == 0) != x.corrupt {
			t.Errorf("%s: the slot has %d, %v", x.name, all, err)
		}
	}
}
