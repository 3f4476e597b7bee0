package engine_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// TestARecordThatContradictsItsDecisionIsNotDriven (D15): somebody changes the record of a committed transaction in the store, in both of
// its parts. Whoever takes its slot cancels nothing: the journal has the decision, and a retry ends it by that.
func TestARecordThatContradictsItsDecisionIsNotDriven(t *testing.T) {
	t.Parallel()
	for phase, undecided := range map[txn.Phase]bool{txn.PhaseAborting: false, txn.PhaseRunning: true} {
		t.Run(phase.String(), func(t *testing.T) {
			r, before, after := newRegion(t), newDesk(), newDesk()
			a, stop := r.join("a", before)
			gid, other := txn.Gid("{x}changed"), txn.Gid("{x}other")
			for _, g := range []txn.Gid{gid, other} {
				ask(a, engine.Request{Gid: g, Event: txn.Execute{Spec: oneBranch()}, Want: engine.WantFinished})
				before.next(t, g, txn.OpTry).answer(txn.Done)
				before.next(t, g, txn.OpConfirm) // its participant does not answer
				until(t, "the journal has the decision", func() bool { tx, err := r.journal.Get(t.Context(), g); return tx != nil && err == nil })
			}
			stop()
			change(t, r.store, gid, func(tx *record.Tx) {
				tx.State.Phase, tx.Closed = phase, nil
				if undecided {
					tx.State.DecidedAt, tx.State.Branches[0].Two = 0, txn.OpState{}
				}
			})

			b, _ := r.join("b", after)
			after.next(t, other, txn.OpConfirm).answer(txn.Done)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			if _, err := b.Do(ctx, engine.Request{Gid: gid, Event: txn.Execute{Spec: oneBranch()}, Want: engine.WantFinished}); !errors.Is(err, engine.ErrUnavailable) {
				t.Errorf("a request for it: %v", err)
			}
			if _, err := b.Do(ctx, engine.Request{Gid: gid, Event: txn.Retry{}, Want: engine.WantAccepted}); err != nil {
				t.Fatal(err)
			}
			after.next(t, gid, txn.OpConfirm).answer(txn.Done)
		})
	}
}

// TestATakeoverDoesNotWaitForAJournalThatIsAway: it has the records, and drives them.
func TestATakeoverDoesNotWaitForAJournalThatIsAway(t *testing.T) {
	t.Parallel()
	r, before, after := newRegion(t), newDesk(), newDesk()
	a, stop := r.join("a", before)
	ask(a, engine.Request{Gid: "one", Event: txn.Execute{Spec: oneBranch()}, Want: engine.WantFinished})
	before.next(t, "one", txn.OpTry).answer(txn.Done)
	before.next(t, "one", txn.OpConfirm)
	stop()
	r.journal = away{r.journal.(*memstore.Journal)}
	r.join("b", after)
	after.next(t, "one", txn.OpConfirm).answer(txn.Done)
}

// TestATakeoverDoesNotWaitForASlowJournalSlotAfterSlot: one that is overloaded answers each question in time, and all of them too late.
func TestATakeoverDoesNotWaitForASlowJournalSlotAfterSlot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const slots = 48
		r, before, after := newRegion(t), newDesk(), newDesk()
		a, stop := r.join("a", before)
		gid := func(n int) txn.Gid { return txn.Gid(fmt.Sprintf("{%d}", n)) }
		for n := range slots {
			ask(a, engine.Request{Gid: gid(n), Event: txn.Execute{Spec: oneBranch()}, Want: engine.WantFinished})
			before.next(t, gid(n), txn.OpTry).answer(txn.Done)
			before.next(t, gid(n), txn.OpConfirm)
		}
		stop()
		slow := &slow{Journal: r.journal.(*memstore.Journal)}
		r.journal = slow
		r.join("b", after)
		for range slots { // in any order
			select {
			case c := <-after.calls:
				c.answer(txn.Done)
			case <-time.After(20 * time.Second):
				t.Fatal("a transaction is not driven")
			}
		}
		if n := slow.asked.Load(); n == 0 || n > slots/2 {
			t.Errorf("the journal was asked %d times for %d slots", n, slots)
		}
	})
}

// slow is a journal that answers a takeover's questions late.
type slow struct {
	*memstore.Journal
	asked atomic.Int64
}

// Contradicted is engine.Journal's.
func (s *slow) Contradicted(ctx context.Context, _ map[txn.Gid][]byte) ([]txn.Gid, error) {
	s.asked.Add(1)
	select {
	case <-time.After(1500 * time.Millisecond):
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// away is a journal that answers no question of a takeover.
type away struct{ *memstore.Journal }

// Contradicted is engine.Journal's.
func (away) Contradicted(context.Context, map[txn.Gid][]byte) ([]txn.Gid, error) {
	return nil, errors.New("the journal is away")
}

// change changes a record in a store that nobody holds.
func change(t *testing.T, s engine.Store, gid txn.Gid, how func(*record.Tx)) {
	t.Helper()
	raw, err := s.Get(t.Context(), gid)
	if err != nil || raw == nil {
		t.Fatalf("%d bytes, %v", len(raw), err)
	}
	tx, err := record.Decode(raw)
	if err != nil {
		t.Fatal(err)
	}
	how(tx)
	value, err := tx.Encode()
	if err == nil {
		_, err = record.Decode(value)
	}
	if err != nil {
		t.Fatalf("it would not be read: %v", err)
	}
	n := slot.Of(string(gid))
	claims, err := s.Claim(t.Context(), "nobody", []int{n}, nil)
	if err != nil || len(claims) != 1 {
		t.Fatalf("%+v, %v", claims, err)
	}
	if err := s.Commit(t.Context(), &engine.Batch{Guards: []engine.Guard{{Slot: n, Term: claims[0].Term}}, Puts: []engine.Put{{Slot: n, Gid: gid, Value: value}}}); err != nil {
		t.Fatal(err)
	}
}
